// SPDX-License-Identifier: Apache-2.0

import HoldfastCore
import HoldfastSystem
import Synchronization

/// A server process for tests, on a reserved port of the loopback interface and with a private directory.
///
/// It is stopped when the object is destroyed, or when the test process ends. ``RedisServer`` and ``ZooKeeperServer`` add
/// a command line and a protocol to it.
package final class TestServer: Sendable {
    /// Tells whether a server that was started accepts clients.
    package typealias Probe = @Sendable (TestServer) async -> Bool

    /// The folders in which Homebrew installs, on Apple silicon, Intel and Linux.
    static let homebrew = ["/opt/homebrew", "/usr/local", "/home/linuxbrew/.linuxbrew"]

    /// The private directory.
    package let directory: String
    private let reservation: ReservedPort
    private let scheme: String
    private let log: String
    private let command: [String]
    private let isReady: Probe
    private let endSignal = Mutex(SIGKILL)
    private let child = Mutex<ChildProcess?>(nil)

    /// Starts a server and waits until it is ready.
    ///
    /// - Parameters:
    ///   - scheme: The scheme of its URL.
    ///   - isReady: Tests the server; by default, it is ready when it listens on its port.
    ///   - endSignal: What ``kill()`` sends.
    ///   - command: Returns the program and its arguments for a port and a directory.
    /// - Throws: ``LockError`` when the program is missing or the server does not start.
    package convenience init(
        scheme: String,
        isReady: @escaping Probe = { $0.isListening },
        endSignal: Int32 = SIGKILL,
        command: (UInt16, String) throws -> [String]
    ) async throws {
        try self.init(stopped: scheme, log: "output.log", isReady: isReady, command: command)
        self.endSignal.withLock { $0 = endSignal }
        try await self.start()
    }

    /// Prepares a server without starting it; its directory is in `base`, and its output goes to the file `log` there.
    init(
        stopped scheme: String,
        in base: String? = nil,
        log: String,
        isReady: @escaping Probe = { $0.isListening },
        command: (UInt16, String) throws -> [String]
    ) throws {
        self.scheme = scheme
        self.isReady = isReady
        self.reservation = try ReservedPort()
        self.directory = try TemporaryDirectory.make(prefix: "holdfast-\(scheme)-", in: base)
        self.log = "\(self.directory)/\(log)"
        self.command = try command(self.reservation.number, self.directory)
    }

    deinit {
        self.kill()
        TemporaryDirectory.remove(self.directory)
    }

    /// The port, which stays reserved while the server is stopped.
    package var port: UInt16 { self.reservation.number }

    /// The process id, or `nil` while the server is stopped.
    package var pid: Int32? { self.child.withLock { $0?.pid } }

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

    // MARK: - The process

    /// Starts the server, also after ``kill()``, and waits until it is ready; `name` is for the error.
    package func start(as name: String? = nil) async throws {
        try self.launch()
        try await self.waitUntilReady(as: name ?? self.command[0], within: .seconds(60), pause: .milliseconds(5))
    }

    /// Starts the process without waiting.
    func launch() throws {
        let program = try Self.find(self.command[0])
        let (arguments, endSignal) = (Array(self.command.dropFirst()), self.endSignal.withLock { $0 })
        let child = try ChildProcess(program, arguments: arguments, log: self.log, endSignal: endSignal)
        self.child.withLock { $0 = child }
    }

    /// Waits until the server is ready; otherwise kills it, and throws an error with its last output.
    func waitUntilReady(as name: String, within limit: Duration, pause: Duration) async throws {
        let deadline = ContinuousClock.now.advanced(by: limit)
        while ContinuousClock.now < deadline {
            if await self.isReady(self) { return }
            if self.child.withLock({ $0?.hasExited ?? true }) { break }
            try await Task.sleep(for: pause)
        }
        defer { self.kill() }
        let report = self.child.withLock { $0 }?.report ?? "it was killed"
        throw LockError(.storeUnavailable, "\(name) did not come up on port \(self.port): \(report)")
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

    // MARK: - Programs and their files

    /// Returns the usual name of a program, unless an environment variable selects another one.
    package static func programName(_ usual: String, unless variable: String) -> String {
        getenv(variable).map { String(cString: $0) } ?? usual
    }

    /// Returns the path of a program in `PATH`, or in the folders of the system or of Homebrew.
    package static func find(_ name: String, package: String = "of that name") throws -> String {
        if name.hasPrefix("/") { return name }
        let brewed = Self.homebrew.flatMap { ["\($0)/bin/\(name)", "\($0)/sbin/\(name)"] }
        guard let path = ChildProcess.find(name) ?? brewed.first(where: { access($0, X_OK) == 0 }) else {
            throw LockError(.storeUnavailable, "\(name) not found; install the package \(package)")
        }
        return path
    }

    /// Creates or replaces a file.
    package static func write(_ text: String, to path: String) throws {
        do {
            try FileDescriptor(opening: path, flags: O_WRONLY | O_CREAT | O_TRUNC, mode: 0o666).write(text.utf8)
        } catch {
            throw LockError(error)
        }
    }
}
