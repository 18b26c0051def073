// SPDX-License-Identifier: Apache-2.0

import HoldfastCore
import HoldfastSystem
import HoldfastTesting
import Synchronization

/// A server on a reserved port of the loopback interface, with a private directory.
///
/// It is stopped when the object is destroyed, or when the test process ends.
package final class TestServer: Sendable {
    /// Tells whether a server that was started accepts clients.
    package typealias Probe = @Sendable (TestServer) async -> Bool

    /// The private directory.
    package let directory: String
    private let reservation: ReservedPort
    private let scheme: String
    private let command: [String]
    private let isReady: Probe
    private let child = Mutex<ChildProcess?>(nil)

    /// Starts a server and waits until it is ready.
    ///
    /// - Parameters:
    ///   - scheme: The scheme of its URL.
    ///   - isReady: Tests the server; by default, it is ready when it listens on its port.
    ///   - command: Returns the program and its arguments for a port and a directory.
    package init(
        scheme: String,
        isReady: @escaping Probe = { $0.isListening },
        command: (UInt16, String) throws -> [String]
    ) async throws {
        self.scheme = scheme
        self.isReady = isReady
        self.reservation = try ReservedPort()
        self.directory = try TemporaryDirectory.make(prefix: "holdfast-\(scheme)-")
        self.command = try command(self.reservation.number, self.directory)
        try await self.start()
    }

    deinit {
        self.kill()
        TemporaryDirectory.remove(self.directory)
    }

    /// The port.
    package var port: UInt16 { self.reservation.number }

    /// Whether the port accepts a connection.
    package var isListening: Bool {
        guard let socket = try? LoopbackSocket.connection(to: self.port) else { return false }
        close(socket)
        return true
    }

    /// Returns the URL of the server with a login.
    package func url(as login: String = "", timeout: String = "60s") -> String {
        "\(self.scheme)://\(login)127.0.0.1:\(self.port)?timeout=\(timeout)"
    }

    /// Starts the server again after ``kill()``.
    package func start() async throws {
        let name = self.command[0]
        guard let program = name.hasPrefix("/") ? name : ChildProcess.find(name) else {
            throw LockError(.storeUnavailable, "\(name) not found; install the package of that name")
        }
        let arguments = Array(self.command.dropFirst())
        let child = try ChildProcess(program, arguments: arguments, log: "\(self.directory)/output.log")
        self.child.withLock { $0 = child }
        for _ in 0..<12_000 {
            if await self.isReady(self) { return }
            if child.hasExited { break }
            try await Task.sleep(for: .milliseconds(5))
        }
        throw LockError(.storeUnavailable, "\(name) did not come up on port \(self.port): \(child.report)")
    }

    /// Returns the server, or throws an error with its last output if it has ended by itself.
    package func running() throws -> TestServer {
        guard let child = self.child.withLock({ $0 }), child.hasExited else { return self }
        throw LockError(.storeUnavailable, "\(self.command[0]) on port \(self.port) is gone: \(child.report)")
    }

    /// Kills the server and waits for its end.
    package func kill() { self.child.withLock { $0.take() }?.kill() }

    /// Pauses the server; its connections stay open, but it does not answer.
    package func pause() { self.child.withLock { $0 }?.pause() }

    /// Resumes a paused server.
    package func resume() { self.child.withLock { $0 }?.signal(SIGCONT) }
}

extension TestServer {
    /// Starts a `nats-server`; the environment variable `HOLDFAST_NATS_SERVER` selects another one than Debian's.
    package static func nats(_ arguments: [String] = [], program: String? = nil) async throws -> TestServer {
        let program = program ?? Self.program("nats-server", unless: "HOLDFAST_NATS_SERVER")
        return try await TestServer(scheme: "nats") { port, directory in
            [program, "--addr", "127.0.0.1", "--port", "\(port)", "--store_dir", directory] + arguments
        }
    }

    /// The start of a command line of `memcached`; `HOLDFAST_MEMCACHED_SERVER` selects another one than Debian's.
    package static var memcachedProgram: [String] {
        [Self.program("memcached", unless: "HOLDFAST_MEMCACHED_SERVER")] + (geteuid() == 0 ? ["-u", "root"] : [])
    }

    /// Starts a `memcached`.
    ///
    /// - Parameters:
    ///   - arguments: Additional arguments, such as `["-m", "1"]`.
    ///   - users: The lines of the file of users (`user:password`).
    /// - Returns: The server.
    package static func memcached(_ arguments: [String] = [], users: [String] = []) async throws -> TestServer {
        try await TestServer(scheme: "memcached") { port, directory in
            let command = Self.memcachedProgram + ["-l", "127.0.0.1", "-p", "\(port)"] + arguments
            if users.isEmpty { return command }
            let path = "\(directory)/users"
            guard let file = fopen(path, "w") else { throw LockError(.storeUnavailable, "cannot write \(path)") }
            for user in users { fputs("\(user)\n", file) }
            fclose(file)
            return command + ["-Y", path]
        }
    }

    private static func program(_ usual: String, unless variable: String) -> String {
        getenv(variable).map { String(cString: $0) } ?? usual
    }
}
