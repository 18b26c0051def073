// SPDX-License-Identifier: Apache-2.0

import HoldfastCore
import HoldfastTestSupport
import HoldfastTesting
import InMemoryLogging
import Logging
import Testing
import ZooKeeperTestSupport

@testable import HoldfastZooKeeper

/// The lines of the client library, of which there is one stream for the process.
@Suite("Log of the ZooKeeper client", .fault, .timeLimit(.minutes(5)), .serialized)
struct ClientLogTests {
    @Test("forwarded log lines keep their level, name their component, and hide possible credentials")
    func levels() {
        let handler = InMemoryLogHandler()
        var logger = Logger(label: "test") { _ in handler }
        logger.logLevel = .trace
        ZooKeeperLog.forward(to: logger, upTo: .info)
        defer { ZooKeeperLog.observe(nil) }
        for level in ["ERROR", "WARN", "INFO"] {
            ClientLog.shared.take("2026-11-23 10:00:00,000:1(0x7f):ZOO_\(level)@f@12: session 0x100abc of \(level)")
        }
        let entries = handler.entries.filter { "\($0.message)".hasPrefix("session 0x… of ") }
        #expect(entries.map(\.level) == [.error, .warning, .info])
        #expect(entries.allSatisfy { $0.metadata["component"] == "zookeeper" })
    }

    @Test("no log line contains a session id or a password")
    func secrets() async throws {
        let server = try await ZooKeeperServer()
        let lines = Cell<[String]>([])
        ZooKeeperLog.observe(upTo: .info) { _, line in lines.value.append(line) }
        defer { ZooKeeperLog.observe(nil) }
        let store = try Fixture.store("anna:canary77@\(server.hosts)")
        try await Fixture.running([store]) {
            guard case .granted = try await store.acquire(Fixture.request("x")) else { return }
            let session = try #require(try server.session(ofNode: "/locks/x/"))
            let id = String(UInt64(bitPattern: session), radix: 16)
            try server.expire(session)
            try await eventually("no line about the session") { lines.value.count > 1 }
            var dumped = ""
            // The session that came after it.
            try await eventually("not back") { (try? await store.status(of: "x")) != nil }
            let next = try #require(store.session.connection?.id)
            dump(store, to: &dumped)
            let text = lines.value.joined(separator: "\n") + "\(store.configuration)" + dumped
            #expect(!text.contains(id))
            #expect(!text.contains("\(next)"))
            #expect(!text.contains("canary77"))
        }
    }

    @Test("a reply with an unknown code is counted and logged, and ends its call")
    func unknownCode() throws {
        let lines = Cell<[String]>([])
        ZooKeeperLog.observe(upTo: .warning) { _, line in lines.value.append(line) }
        defer { ZooKeeperLog.observe(nil) }
        let handle = Handle(usesCreatorACL: false) { _ in }
        defer { handle.close() }
        let before = ZooKeeperLog.unknownCodes
        let answer = Cell<ServerCode?>(nil)
        let call = CallbackTable.Call(
            handle: handle.number,
            sentAt: .now,
            reach: .leader,
            deadline: .now.advanced(by: .seconds(60)),
            onReply: { answer.value = $0.code }
        )
        let number = try #require(CallbackTable.shared.add(call))
        CallbackTable.shared.complete(number, with: CallReply(code: ServerCode(rawValue: -777)))
        #expect(ZooKeeperLog.unknownCodes == before + 1)
        #expect(lines.value.contains { $0.contains("-777") })
        let code = try #require(answer.value)
        #expect(!code.hadNoEffect)
        #expect(code.error(to: "create a node", at: "h:2181").code == .storeRefused)
    }

    @Test("without permission to delete nodes, the next lock is rejected with advice, and the cause is logged")
    func noDelete() async throws {
        let server = try await ZooKeeperServer()
        try await Self.kazoo(
            server,
            """
            from kazoo.security import ACL, Id, Permissions
            c.create('/locks')
            p = Permissions.READ | Permissions.CREATE | Permissions.WRITE | Permissions.ADMIN
            c.create('/locks/n', acl=[ACL(p, Id('world', 'anyone'))])
            """
        )
        let store = try Fixture.store(server.hosts, "&release=background")
        let lines = Cell<[String]>([])
        ZooKeeperLog.observe(upTo: .error) { _, line in lines.value.append(line) }
        defer { ZooKeeperLog.observe(nil) }
        try await Fixture.running([store]) {
            let first = Fixture.request("n", mode: .shared)
            let second = Fixture.request("n", mode: .shared)
            _ = try await store.acquire(first)
            _ = try await store.acquire(second)
            _ = try await store.release(first.key)
            _ = try await store.release(second.key)
            try await eventually("no line about it") { lines.value.contains { $0.contains("/locks/n") } }
            let error = await #expect(throws: LockError.self) {
                _ = try await store.acquire(Fixture.request("n", mode: .shared))
            }
            #expect(error?.code == .storeRefused)
            #expect(error?.message.contains("delete") == true)
            #expect(lines.value.count { $0.contains("/locks/n") } == 1)
            // Others are not meant.
            guard case .granted = try await store.acquire(Fixture.request("m")) else {
                Issue.record("not granted")
                return
            }
            try await Self.kazoo(
                server,
                """
                from kazoo.security import OPEN_ACL_UNSAFE
                c.set_acls('/locks/n', OPEN_ACL_UNSAFE)
                """
            )
            // It is tried again now and then.
            try await eventually("the nodes stay") {
                try await store.status(of: "n").isFree
            }
            try await eventually("it is still refused") {
                guard case .granted? = try? await store.acquire(Fixture.request("n", mode: .shared)) else {
                    return false
                }
                return true
            }
        }
    }

    /// Runs some lines with kazoo, the client `c` at hand.
    private static func kazoo(_ server: ZooKeeperServer, _ lines: String) async throws {
        let script = """
            from kazoo.client import KazooClient
            c = KazooClient(hosts='\(server.hosts)')
            c.start()
            \(lines)
            c.stop()
            """
        let child = try ChildProcess("/usr/bin/python3", arguments: ["-c", script])
        try await eventually("the script does not end") { child.hasExited }
    }
}
