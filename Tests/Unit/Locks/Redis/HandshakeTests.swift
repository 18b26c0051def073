// SPDX-License-Identifier: Apache-2.0

import HoldfastCore
import HoldfastRedis
import NIOCore
import Testing

/// What a server says of itself before the first command, and what a client makes of it.
@Suite
struct HandshakeTests {
    private static let refusal = RedisReply.error("ERR unknown command 'INFO', with args beginning with: 'memory'")
    private static let server = Self.text("redis_version:7.0.15\r\nredis_mode:standalone\r\n")
    private static let safe = Self.text("maxmemory_policy:noeviction\r\n")

    private static func text(_ text: String) -> RedisReply { .string(Array(text.utf8)) }

    /// What is asked next.
    private static func questions(_ handshake: inout Handshake) -> [String] {
        var encoder = CommandEncoder(ByteBuffer())
        handshake.encode(&encoder)
        return String(buffer: encoder.buffer).split(separator: "\r\n").map(String.init).filter {
            !"*$".contains($0.prefix(1))
        }
    }

    /// The handshake with a server that answers as given to `CLIENT`, `INFO server` and `INFO memory`.
    private static func greet(_ server: RedisReply, _ memory: RedisReply) throws -> (Handshake, isOver: Bool) {
        var handshake = Handshake(RedisConfiguration())
        #expect(Self.questions(&handshake).contains("memory"))
        let isOver = try handshake.receive([.status("OK"), server, memory])
        return (handshake, isOver)
    }

    @Test
    func `a server that says that it keeps all keys is asked nothing more`() throws {
        var (handshake, isOver) = try Self.greet(Self.server, Self.safe)
        #expect(isOver && handshake.isStandalone)
        #expect(Self.questions(&handshake).isEmpty)
    }

    @Test(arguments: [Self.refusal, Self.text("used_memory:1\r\n"), .null])
    func `a server that does not say whether it evicts keys is asked in another way`(memory: RedisReply) throws {
        var (handshake, isOver) = try Self.greet(Self.server, memory)
        #expect(!isOver)
        #expect(Self.questions(&handshake) == ["CONFIG", "GET", "maxmemory-policy"])
        var safe = handshake
        #expect(try safe.receive([.array([Self.text("maxmemory-policy"), Self.text("noeviction")])]))
        var evicting = handshake
        let error = #expect(throws: LockError.self) {
            try evicting.receive([.array([Self.text("maxmemory-policy"), Self.text("volatile-lru")])])
        }
        #expect(error?.code == .storeRefused && error?.message.contains("volatile-lru") == true)
        for answer in [RedisReply.error("ERR unknown command 'CONFIG'"), .array([])] {
            var silent = handshake
            let refusal = #expect(throws: LockError.self) { try silent.receive([answer]) }
            #expect(refusal?.code == .storeRefused && refusal?.message.contains("?eviction=allow") == true)
        }
    }

    @Test(arguments: [
        ("redis_version:6.0.16", "Redis 6.0.16 is too old"), ("redis_version:5.0.3", "6.2 or later"),
        ("redis_version:7.0.15\r\nredis_mode:sentinel", "redis+sentinel://"),
    ])
    func `a server that cannot keep locks is refused with the reason`(info: String, reason: String) {
        let error = #expect(throws: LockError.self) { try Self.greet(Self.text(info), Self.safe) }
        #expect(error?.code == .storeRefused)
        #expect(error?.message.contains(reason) == true, "\(error?.message ?? "")")
    }

    @Test(arguments: ["6.2.5", "7.0.15", "10.1.0", "8", "unknown", ""])
    func `other versions are taken, also those that nobody knows yet`(version: String) throws {
        let (_, isOver) = try Self.greet(Self.text("redis_version:\(version)\r\n"), Self.safe)
        #expect(isOver)
    }

    @Test(
        arguments: [
            ("7.0.15", "role:master\r\nmin_slaves_good_slaves:1", nil), ("7.0.15", "role:slave", nil),
            ("7.0.15", "role:master", "set min-replicas-to-write"), ("7.0.15", "", "it does not say"),
            // It holds for what scripts write since Redis 7 only.
            ("6.2.5", "role:master\r\nmin_slaves_good_slaves:1", "before version 7"),
        ] as [(String, String, String?)]
    )
    func `a master that accepts writes alone is refused only where that is asked for`(
        version: String,
        replication: String,
        reason: String?
    ) throws {
        var configuration = RedisConfiguration()
        configuration.isClusterNode = true
        let replies = [.status("OK"), Self.text("redis_version:\(version)\r\n"), Self.safe]
        var handshake = Handshake(configuration)
        #expect(try handshake.receive(replies))
        configuration.refusesLoneMaster = true
        var strict = Handshake(configuration)
        do {
            let isOver = try strict.receive(replies + [Self.text(replication)])
            #expect(isOver && reason == nil)
        } catch {
            #expect(reason.map { error.message.contains($0) } == true)
        }
    }
}

/// Whether one server has all keys.
@Suite
struct KeyspaceProbeTests {
    private typealias Replies = [Result<RedisReply, LockError>]

    /// What servers answer that have the keys for which a closure says so.
    private static func finding(
        _ probe: KeyspaceProbe = KeyspaceProbe(prefix: "p:"),
        script: RedisReply = .null,
        has: (Int) -> Bool = { _ in true }
    ) -> KeyspaceProbe.Finding {
        var encoder = CommandEncoder(ByteBuffer())
        guard case .command(let write) = probe.commands[0] else { return .unknown }
        write(&encoder)
        let parts = String(buffer: encoder.buffer).split(separator: "\r\n")
        let value = Array(parts[parts.count - 3].utf8)
        let reads = (0..<probe.commands.count - 2).map {
            Result<RedisReply, LockError>.success(has($0) ? .string(value) : .null)
        }
        return probe.finding([.success(script)] + reads + [.success(.integer(16))])
    }

    @Test
    func `keys that one script wrote are all there, or they are on several servers`() {
        #expect(Self.finding() == .together)
        #expect(Self.finding { $0 != 5 } == .scattered)
        #expect(Self.finding { $0 == 0 } == .scattered)
    }

    @Test(arguments: [
        ("CROSSSLOT Keys in request don't hash to the same slot", KeyspaceProbe.Finding.apart),
        ("MOVED 1 127.0.0.1:1", .scattered), ("ERR unsupported command 'EVAL'", .apart), ("NOPERM no", .apart),
        ("OOM command not allowed", .unknown), ("LOADING", .unknown), ("READONLY", .unknown), ("NOREPLICAS", .unknown),
    ])
    func `a refusal says that they are apart, a state that passes says nothing`(
        line: String,
        finding: KeyspaceProbe.Finding
    ) {
        #expect(Self.finding(script: .error(line)) == finding)
        #expect(KeyspaceProbe(prefix: "").finding([.failure(LockError(.storeUnavailable, "gone"))]) == .unknown)
    }
}
