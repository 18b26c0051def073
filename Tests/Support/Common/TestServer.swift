// SPDX-License-Identifier: Apache-2.0

import Glibc
import HoldfastCore
import HoldfastTesting
import Synchronization

/// A server on a free port of the loopback interface, with a private directory.
///
/// It is stopped when the object is destroyed, or when the test process ends.
package final class TestServer: Sendable {
    /// The port.
    package let port: UInt16
    private let scheme: String
    private let directory: String
    private let command: [String]
    private let child = Mutex<ChildProcess?>(nil)

    /// Starts a server and waits until it listens.
    ///
    /// - Parameters:
    ///   - scheme: The scheme of its URL.
    ///   - command: Returns the program and its arguments for a port and a directory.
    package init(scheme: String, command: (UInt16, String) -> [String]) async throws {
        self.scheme = scheme
        self.port = try LoopbackSocket.freePort()
        self.directory = try TemporaryDirectory.make(prefix: "holdfast-\(scheme)-")
        self.command = command(self.port, self.directory)
        try await self.start()
    }

    /// Starts a `nats-server`; the environment variable `HOLDFAST_NATS_SERVER` selects another one than Debian's.
    package static func nats(_ arguments: [String] = [], program: String? = nil) async throws -> TestServer {
        let program = program ?? getenv("HOLDFAST_NATS_SERVER").map { String(cString: $0) } ?? "nats-server"
        return try await TestServer(scheme: "nats") { port, directory in
            [program, "--addr", "127.0.0.1", "--port", "\(port)", "--store_dir", directory] + arguments
        }
    }

    deinit {
        self.kill()
        TemporaryDirectory.remove(self.directory)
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
        let child = try ChildProcess(program, arguments: Array(self.command.dropFirst()))
        self.child.withLock { $0 = child }
        for _ in 0..<12_000 {
            if let socket = try? LoopbackSocket.connection(to: self.port) {
                close(socket)
                return
            }
            if child.hasExited { break }
            try await Task.sleep(for: .milliseconds(5))
        }
        throw LockError(.storeUnavailable, "\(name) did not come up on port \(self.port)")
    }

    /// Kills the server and waits for its end.
    package func kill() { self.child.withLock { $0.take() }?.kill() }

    /// Pauses the server; its connections stay open, but it does not answer.
    package func pause() { self.child.withLock { $0 }?.signal(SIGSTOP) }

    /// Resumes a paused server.
    package func resume() { self.child.withLock { $0 }?.signal(SIGCONT) }
}
