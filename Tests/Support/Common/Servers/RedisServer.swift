// SPDX-License-Identifier: Apache-2.0

import HoldfastCore
import HoldfastSystem
import Synchronization

/// A real `redis-server` for tests.
///
/// It uses a reserved port of the loopback interface and a private directory, without persistence. The server is stopped
/// when the object is destroyed. If the test process ends earlier, a watcher process kills the server. The environment
/// variable `HOLDFAST_REDIS_SERVER` selects another program, for example another version. Functions that talk to the
/// server block their thread for up to ``patience``; use them only in tests.
package final class RedisServer: Sendable {
    /// The longest time to wait for a reply of the server.
    package static let patience: Duration = .seconds(5)
    /// The arguments that enable the `DEBUG` command, once the version of the program is known.
    private static let debugArguments = Mutex<[String]?>(nil)

    private let server: TestServer
    private let hasOwnClock: Bool

    /// The private directory of the server.
    package let directory: String

    /// Starts a server and waits until it answers.
    ///
    /// - Parameters:
    ///   - arguments: Additional arguments for `redis-server`, such as `["--maxmemory", "4mb"]`.
    ///   - hasOwnClock: Whether ``setClock(ahead:)`` can set the server's wall clock. Requires libfaketime.
    /// - Throws: ``LockError`` when a program is missing or the server does not start.
    package init(arguments: [String] = [], hasOwnClock: Bool = false) async throws {
        let program = try Self.program()
        let debugging = try await Self.debugging(for: program)
        // Any reply is sufficient: a server with a password replies NOAUTH, and one that loads its data replies LOADING.
        let answers: TestServer.Probe = { (try? Self.execute(["PING"], port: $0.port)) != nil }
        self.server = try TestServer(stopped: "redis", log: "redis.log", isReady: answers) { port, directory in
            let clock = try hasOwnClock ? ["/usr/bin/env"] + Self.ownClock(in: directory) : []
            let options = [
                "--port", "\(port)", "--bind", "127.0.0.1", "--dir", directory, "--save", "", "--appendonly", "no",
                "--logfile", "redis.log", "--daemonize", "no",
            ]
            return clock + [program] + options + debugging + arguments
        }
        self.directory = self.server.directory
        self.hasOwnClock = hasOwnClock
        try await self.start()
    }

    deinit { self.kill() }

    /// Returns an unused port of the loopback interface, for example for a second port of a server.
    ///
    /// It is not the port of a test server, even of one that is down, but another program can take it at any time.
    ///
    /// - Throws: ``LockError`` when there is none.
    package static func freePort() throws -> UInt16 { try ReservedPort().number }

    /// The port of the server.
    package var port: UInt16 { self.server.port }

    /// The URL of the server's database 0.
    package var url: String { "redis://127.0.0.1:\(self.port)" }

    /// The process id, or `nil` while the server is stopped.
    package var pid: Int32? { self.server.pid }

    /// Starts the server again after ``kill()`` on the same port, without data, and waits until it answers.
    ///
    /// - Throws: ``LockError`` when the program is missing or the server does not start.
    package func start() async throws {
        if self.hasOwnClock { try self.setClock(ahead: .zero) }
        try await self.server.start(as: "redis-server")
    }

    /// Returns the path of the program: `redis-server`, or the one that `HOLDFAST_REDIS_SERVER` names.
    ///
    /// - Throws: ``LockError`` when it is missing.
    static func program() throws -> String {
        try TestServer.find(
            TestServer.programName("redis-server", unless: "HOLDFAST_REDIS_SERVER"),
            package: "redis-server"
        )
    }

    /// Returns the arguments that enable the `DEBUG` command.
    ///
    /// Versions before 7 always allow it and do not know the argument.
    private static func debugging(for program: String) async throws -> [String] {
        if let known = Self.debugArguments.withLock({ $0 }) { return known }
        let directory = try TemporaryDirectory.make(prefix: "holdfast-redis-")
        defer { TemporaryDirectory.remove(directory) }
        let child = try ChildProcess(program, arguments: ["--version"], log: "\(directory)/version")
        try await Self.until("\(program) tells its version") { child.hasExited }
        let arguments = child.report.contains("v=6.") ? [] : ["--enable-debug-command", "local"]
        Self.debugArguments.withLock { $0 = arguments }
        return arguments
    }

    /// Kills the server with SIGKILL and waits for its end.
    ///
    /// Does nothing when the server is stopped.
    package func kill() {
        guard let pid = self.pid else { return }
        self.server.kill()
        // Remove the shared memory that libfaketime leaves after a killed process.
        if self.hasOwnClock {
            for name in ["faketime_shm_\(pid)", "sem.faketime_sem_\(pid)"] { unlink("/dev/shm/\(name)") }
        }
    }

    /// Sets the clock of a server that has its own.
    ///
    /// The server uses it from its next system call on.
    ///
    /// - Parameter offset: The difference to the machine's clock in whole milliseconds; negative if the server is
    ///   behind.
    /// - Throws: ``LockError`` when the server has no clock of its own.
    package func setClock(ahead offset: Duration) throws {
        guard self.hasOwnClock else {
            throw LockError(.invalidArgument, "the server has no clock of its own")
        }
        let milliseconds = offset.components.seconds * 1000 + offset.components.attoseconds / 1_000_000_000_000_000
        let seconds = "\(milliseconds < 0 ? "-" : "+")\(Double(milliseconds.magnitude) / 1000)"
        try TestServer.write("\(seconds)\n", to: "\(self.directory)/clock")
    }

    /// Returns the environment that gives a program a clock which is set by a file.
    ///
    /// The allocator of libc is loaded first, because jemalloc hangs while libfaketime starts.
    private static func ownClock(in directory: String) throws -> [String] {
        let folders = ["/usr/lib/x86_64-linux-gnu", "/usr/lib/aarch64-linux-gnu", "/usr/lib"]
        let libraries = folders.map { "\($0)/faketime/libfaketimeMT.so.1" }
        guard let library = libraries.first(where: { access($0, R_OK) == 0 })
        else {
            throw LockError(.storeUnavailable, "libfaketime not found; install the package libfaketime")
        }
        return [
            "LD_PRELOAD=\(library):libc.so.6", "FAKETIME_TIMESTAMP_FILE=\(directory)/clock", "FAKETIME_NO_CACHE=1",
            "FAKETIME_DONT_FAKE_MONOTONIC=1",
        ]
    }

    /// Kills the server and starts it again without data.
    ///
    /// - Throws: ``LockError`` when the server does not start.
    package func restart() async throws {
        self.kill()
        try await self.start()
    }

    /// Pauses the server with SIGSTOP and waits until it has stopped.
    ///
    /// Its connections stay open, but it does not answer.
    package func pause() { self.server.pause() }

    /// Resumes a paused server.
    package func resume() { self.server.resume() }

    /// Sends a command on a separate connection, like another client, and returns the reply as text.
    ///
    /// - Parameter command: The command and its arguments.
    /// - Returns: The reply. Null is `(nil)`, the elements of an array are on separate lines, and errors are the
    ///   server's error message.
    /// - Throws: ``LockError`` when the server does not answer.
    @discardableResult
    package func execute(_ command: String...) throws -> String { try self.execute(command) }

    /// Sends a command on a separate connection, like another client, and returns the reply as text.
    ///
    /// - Parameter command: The command and its arguments.
    /// - Returns: The reply. Null is `(nil)`, the elements of an array are on separate lines, and errors are the
    ///   server's error message.
    /// - Throws: ``LockError`` when the server does not answer.
    @discardableResult
    package func execute(_ command: [String]) throws -> String { try Self.execute(command, port: self.port) }

    package static func execute(_ command: [String], port: UInt16) throws -> String {
        var socket = try LoopbackSocket(port: port, patience: Self.patience)
        defer { socket.close() }
        var text = "*\(command.count)\r\n"
        for argument in command { text += "$\(argument.utf8.count)\r\n\(argument)\r\n" }
        try socket.write(Array(text.utf8))
        return try Self.reply(from: &socket)
    }

    /// Waits up to 30 s until a condition holds.
    static func until(_ what: String, _ holds: () throws -> Bool) async throws {
        for _ in 0..<3000 {
            if (try? holds()) == true { return }
            try await Task.sleep(for: .milliseconds(10))
        }
        throw LockError(.storeUnavailable, "after 30 s of waiting until \(what)")
    }

    private static func reply(from socket: inout LoopbackSocket) throws -> String {
        let line = try socket.line()
        let rest = String(line.dropFirst())
        switch line.first {
        case "+", "-", ":": return rest
        case "$":
            guard let count = Int(rest), count >= 0 else { return "(nil)" }
            return String(decoding: try socket.bytes(count + 2).dropLast(2), as: UTF8.self)
        case "*":
            guard let count = Int(rest), count >= 0 else { return "(nil)" }
            return try (0..<count).map { _ in try Self.reply(from: &socket) }.joined(separator: "\n")
        default: throw LockError(.storeCorrupted, "not a Redis reply: \(line)")
        }
    }
}
