// SPDX-License-Identifier: Apache-2.0

import HoldfastCore
import HoldfastSystem

/// A real ZooKeeper server for tests.
///
/// It uses a reserved port of the loopback interface and a private directory. It does not flush data to disk, and has short
/// session timeouts. The server is stopped when the object is destroyed. If the test process ends earlier, a watcher
/// process kills the server. Functions that talk to the server block their thread for up to ``patience``; use them only
/// in tests.
package final class ZooKeeperServer: Sendable {
    /// The configuration of a server in an ensemble.
    struct Member: Sendable {
        let id: Int
        /// The lines `server.N=…` of all members.
        let servers: [String]
        /// The ports on which it talks to the other members; they stay reserved for as long as the server exists.
        let ports: [ReservedPort]
        /// Whether clients can read from the server while it has no majority.
        var readsAlone = false
        /// The number of ticks that a new leader and its followers wait for each other.
        ///
        /// A leader that was elected but cannot be reached delays the others by this time.
        var patience = 25
        /// The variables that load a library in place of the disk, as `NAME=VALUE`; only then does the server flush.
        var preloading: [String]?
    }

    /// The longest time to wait for a reply of the server.
    package static let patience: Duration = .seconds(5)
    /// The longest time for the server to start.
    ///
    /// It is a Java program, which can be slow on a busy machine.
    package static let startLimit: Duration = .seconds(30)
    /// The server's tick time.
    ///
    /// Sessions last from 2 to 300 ticks.
    package static let tick: Duration = .milliseconds(200)

    private let server: TestServer
    /// Keeps the ports of a member reserved.
    private let member: Member?
    /// The private directory of the server.
    package let directory: String

    /// Starts a server and waits until it answers.
    ///
    /// - Throws: ``LockError`` when a program is missing or the server does not start.
    package convenience init() async throws {
        try self.init(member: nil)
        try await self.start()
    }

    init(member: Member?) throws {
        self.member = member
        // Use a directory in memory if there is one, because the server writes a log.
        let base = access("/dev/shm", W_OK) == 0 ? "/dev/shm" : nil
        let answers: TestServer.Probe = { (try? Self.command("srvr", port: $0.port))?.contains("Mode:") == true }
        self.server = try TestServer(stopped: "zookeeper", in: base, log: "server.log", isReady: answers) {
            try Self.prepare(member, port: $0, directory: $1)
        }
        self.directory = self.server.directory
    }

    /// Writes the files of a server, and returns its command line.
    private static func prepare(_ member: Member?, port: UInt16, directory: String) throws -> [String] {
        var lines = [
            "tickTime=200", "minSessionTimeout=400", "maxSessionTimeout=60000", "initLimit=\(member?.patience ?? 25)",
            "syncLimit=10", "dataDir=\(directory)", "clientPort=\(port)", "clientPortAddress=127.0.0.1",
            "maxClientCnxns=0", "4lw.commands.whitelist=*", "admin.enableServer=false",
        ]
        if let member {
            lines += member.servers
            try TestServer.write("\(member.id)", to: "\(directory)/myid")
        }
        try TestServer.write(lines.joined(separator: "\n") + "\n", to: "\(directory)/zoo.cfg")
        let (java, classPath) = try Self.installation()
        let environment = member?.preloading.map { ["/usr/bin/env"] + $0 } ?? []
        let flushes = environment.isEmpty ? "no" : "yes"
        return environment + [
            java, "-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", "-Xmx192m", "-Dzookeeper.forceSync=\(flushes)",
            "-Dreadonlymode.enabled=\(member?.readsAlone ?? false)", "-Dzookeeper.admin.enableServer=false",
            "-Dzookeeper.enforceQuota=true",
            "-cp", classPath, "org.apache.zookeeper.server.quorum.QuorumPeerMain", "\(directory)/zoo.cfg",
        ]
    }

    /// Finds Java and the jars of ZooKeeper, as Debian or Homebrew installs them.
    private static func installation() throws -> (java: String, classPath: String) {
        let jar = "/usr/share/java/zookeeper.jar"
        let hasJar = access(jar, R_OK) == 0
        // Homebrew keeps its Java out of `PATH`.
        for prefix in TestServer.homebrew where !hasJar {
            let (java, jars) = ("\(prefix)/opt/openjdk/bin/java", "\(prefix)/opt/zookeeper/libexec")
            if access(java, X_OK) == 0, access(jars, R_OK) == 0 { return (java, "\(jars)/*:\(jars)/lib/*") }
        }
        let java = try TestServer.find("java", package: "openjdk-17-jre-headless")
        guard hasJar else {
            throw LockError(
                .storeUnavailable,
                "\(jar) not found; install the packages libzookeeper-java and libslf4j-java"
            )
        }
        return (java, "\(jar):/usr/share/java/slf4j-simple.jar")
    }

    /// The port of the server.
    package var port: UInt16 { self.server.port }

    /// The address in the format of ZooKeeper client libraries.
    package var hosts: String { "127.0.0.1:\(self.port)" }

    /// The URL of the server.
    package var url: String { "zookeeper://\(self.hosts)" }

    /// The process id, or `nil` while the server is stopped.
    package var pid: Int32? { self.server.pid }

    /// Starts the server and waits until it answers.
    ///
    /// After ``kill()`` it still has its data.
    ///
    /// - Throws: ``LockError`` when a program is missing or the server does not start.
    package func start() async throws {
        try self.launch()
        try await self.awaitAnswers()
    }

    /// Starts the server again after ``kill()`` without waiting for an answer, because it may have no majority.
    ///
    /// - Throws: ``LockError`` when a program is missing.
    package func launchAgain() throws { try self.launch() }

    func launch() throws { try self.server.launch() }

    func awaitAnswers() async throws {
        try await self.server.waitUntilReady(as: "ZooKeeper", within: Self.startLimit, pause: .milliseconds(20))
    }

    /// Kills the server with SIGKILL and waits for its end.
    ///
    /// Does nothing when the server is stopped.
    package func kill() { self.server.kill() }

    /// Pauses the server with SIGSTOP and waits until it has stopped.
    ///
    /// Its connections stay open, but it does not answer.
    package func pause() { self.server.pause() }

    /// Resumes a paused server.
    package func resume() { self.server.resume() }

    /// Sends a four-letter command, such as `srvr` or `dump`.
    ///
    /// - Parameter word: The command.
    /// - Returns: The reply.
    /// - Throws: ``LockError`` when the server does not answer.
    package func command(_ word: String) throws -> String { try Self.command(word, port: self.port) }

    /// Runs commands of ZooKeeper's own client, such as `setquota -N 1 /locks`.
    package func execute(_ commands: String...) async throws {
        let (java, classPath) = try Self.installation()
        try await ChildProcess.shell(
            "echo '\(commands.joined(separator: "\n"))\nquit' | '\(java)' -XX:TieredStopAtLevel=1 -cp '\(classPath)' "
                + "org.apache.zookeeper.ZooKeeperMain -server \(self.hosts)"
        )
    }

    private static func command(_ word: String, port: UInt16) throws -> String {
        var socket = try LoopbackSocket(port: port, patience: Self.patience)
        defer { socket.close() }
        try socket.write(Array(word.utf8))
        return String(decoding: try socket.rest(), as: UTF8.self)
    }

    /// The role of the server: `standalone`, `leader` or `follower`; `nil` when it does not answer.
    package var mode: String? {
        guard let text = try? self.command("srvr"), let label = text.firstRange(of: "Mode: ") else { return nil }
        return String(text[label.upperBound...].prefix { $0 != "\n" })
    }

    // MARK: - Sessions

    /// Returns the session that owns an ephemeral node.
    ///
    /// - Parameter path: The path of the node, or the start of it; the first matching node is used.
    /// - Returns: The id of the session, or `nil` when there is no such node.
    /// - Throws: ``LockError`` when the server does not answer.
    package func session(ofNode path: String) throws -> Int64? {
        var session: Int64?
        for line in try self.command("dump").split(separator: "\n") {
            if line.hasPrefix("0x"), line.hasSuffix(":") {
                session = UInt64(line.dropFirst(2).dropLast(), radix: 16).map { Int64(bitPattern: $0) }
            } else if line.hasPrefix("\t\(path)") {
                return session
            }
        }
        return nil
    }

    /// Ends a session as if it had expired.
    ///
    /// The server removes the session's nodes, and the owner is informed with its next request. The function resumes
    /// the session on a separate connection, which requires only its id, and closes it.
    ///
    /// - Parameter session: The id of the session.
    /// - Throws: ``LockError`` when the server does not answer, or the owner of the session reconnects each time.
    package func expire(_ session: Int64) throws {
        // ConnectRequest: protocol version, last transaction id, timeout, session id, password, read-only flag.
        var connect: [UInt8] = []
        connect.append(bigEndian: Int32(0))
        connect.append(bigEndian: Int64(0))
        connect.append(bigEndian: Int32(10_000))
        connect.append(bigEndian: session)
        connect.append(bigEndian: Int32(16))
        connect += Self.password(of: session)
        connect.append(0)
        // RequestHeader: transaction id, and the operation that closes a session.
        var close: [UInt8] = []
        close.append(bigEndian: Int32(1))
        close.append(bigEndian: Int32(-11))
        for _ in 0..<20 {
            var socket = try LoopbackSocket(port: self.port, patience: Self.patience)
            defer { socket.close() }
            try socket.send(frame: connect)
            try socket.send(frame: close)
            // The owner can resume the session before the second frame arrives. The connection then ends.
            guard let answer = try? socket.frame(), answer.count >= 16 else { continue }
            let answered = answer[8..<16].reduce(0 as UInt64) { $0 << 8 | UInt64($1) }
            guard Int64(bitPattern: answered) == session else { return }
            _ = try? socket.rest()
        }
        throw LockError(.storeUnavailable, "the owner of the session reconnected each time")
    }

    /// Returns the password of a session, which the server generates with `java.util.Random(id ^ 0xB3415C00)`.
    private static func password(of session: Int64) -> [UInt8] {
        var seed = (UInt64(bitPattern: session) ^ 0xB341_5C00 ^ 0x5_DEEC_E66D) & ((1 << 48) - 1)
        var password: [UInt8] = []
        for _ in 0..<4 {
            seed = (seed &* 0x5_DEEC_E66D &+ 0xB) & ((1 << 48) - 1)
            let word = UInt32(truncatingIfNeeded: seed >> 16)
            // `Random.nextBytes` returns each word with the lowest byte first.
            for shift in [0, 8, 16, 24] as [UInt32] { password.append(UInt8(truncatingIfNeeded: word >> shift)) }
        }
        return password
    }
}

extension [UInt8] {
    fileprivate mutating func append(bigEndian number: some FixedWidthInteger) {
        Swift.withUnsafeBytes(of: number.bigEndian) { self.append(contentsOf: $0) }
    }
}

extension LoopbackSocket {
    /// Sends a frame: its length in four bytes, followed by its content.
    fileprivate func send(frame: [UInt8]) throws {
        var bytes: [UInt8] = []
        bytes.append(bigEndian: Int32(frame.count))
        try self.write(bytes + frame)
    }

    /// Reads a frame.
    fileprivate mutating func frame() throws -> [UInt8] {
        let length = try self.bytes(4).reduce(0) { $0 << 8 | Int($1) }
        guard (0...1 << 20).contains(length) else { throw LockError(.storeCorrupted, "a frame of \(length) bytes") }
        return try self.bytes(length)
    }
}
