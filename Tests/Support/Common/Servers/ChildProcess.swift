// SPDX-License-Identifier: Apache-2.0

import HoldfastCore
import HoldfastSystem
import Synchronization

/// A server process for tests that never outlives the test process.
///
/// A watcher process reads from a pipe that the test process keeps open. When the test process ends for any reason, the
/// watcher kills the server. `PDEATHSIG` is unsuitable, because it is sent when the *thread* that started the child
/// ends.
package final class ChildProcess: Sendable {
    /// The wait status of the process, once it has been reaped.
    private let reaped = Mutex<Int32?>(nil)
    private let log: String?
    private let watcher: pid_t
    private let lifeline: Int32
    private let endSignal: Int32
    /// The process id.
    package let pid: Int32

    /// Starts a program.
    ///
    /// - Parameters:
    ///   - program: The path of the program.
    ///   - arguments: The arguments without the program name.
    ///   - log: The file that its output is appended to; `nil` discards the output.
    ///   - endSignal: What kills it. A server with children of its own needs a signal that lets it end them.
    /// - Throws: ``LockError`` when the program cannot be started.
    package init(_ program: String, arguments: [String], log: String? = nil, endSignal: Int32 = SIGKILL) throws {
        (self.log, self.endSignal) = (log, endSignal)
        self.pid = try Self.spawn([program] + arguments, input: nil, output: log)
        var ends: [Int32] = [-1, -1]
        guard pipe(&ends) == 0, fcntl(ends[0], F_SETFD, FD_CLOEXEC) == 0, fcntl(ends[1], F_SETFD, FD_CLOEXEC) == 0
        else {
            _ = HoldfastSystem.kill(self.pid, SIGKILL)
            throw LockError(.storeUnavailable, "no pipe: error \(errno)")
        }
        self.lifeline = ends[1]
        do {
            self.watcher = try Self.spawn(
                ["/bin/sh", "-c", "read line; kill -\(endSignal) \(self.pid); kill -CONT \(self.pid)"],
                input: ends[0],
                output: nil
            )
        } catch {
            _ = HoldfastSystem.kill(self.pid, SIGKILL)
            throw error
        }
        close(ends[0])
    }

    deinit { self.kill() }

    /// Finds a program in `PATH` and in the usual directories of Debian and Homebrew.
    package static func find(_ name: String) -> String? {
        let path = getenv("PATH").map { String(cString: $0) } ?? ""
        let usual = ["/usr/bin", "/usr/sbin", "/usr/local/bin", "/opt/homebrew/bin"]
        let directories = path.split(separator: ":").map(String.init) + usual
        return directories.map { "\($0)/\(name)" }.first { access($0, X_OK) == 0 }
    }

    /// Whether the child process has exited.
    package var hasExited: Bool { self.status != nil }

    /// How the child process has ended, and the end of its log; for an error message.
    package var report: String {
        let outcome =
            switch self.status {
            case nil: "it is still running"
            case let status? where status & 0x7F == 0: "it ended with exit code \(status >> 8)"
            case let status?: "it ended by signal \(status & 0x7F)"
            }
        let output = self.log.map(Self.lastLines) ?? ""
        return output.isEmpty ? outcome : "\(outcome); its output ends with: \(output)"
    }

    private var status: Int32? {
        self.reaped.withLock { reaped in
            var status: Int32 = 0
            if reaped == nil, waitpid(self.pid, &status, WNOHANG) == self.pid {
                reaped = status
                self.stopWatcher()
            }
            return reaped
        }
    }

    /// Sends a signal to the child process if it is still running.
    package func signal(_ signal: Int32) {
        self.reaped.withLock { reaped in
            if reaped == nil { _ = HoldfastSystem.kill(self.pid, signal) }
        }
    }

    /// Stops the child process with SIGSTOP, and waits until all its threads have stopped.
    ///
    /// The signal alone is not enough: on a busy machine, the other threads run on until one of them has received it.
    package func pause() {
        self.reaped.withLock { reaped in
            guard reaped == nil else { return }
            _ = HoldfastSystem.kill(self.pid, SIGSTOP)
            var change = siginfo_t()
            while waitid(P_PID, id_t(self.pid), &change, WSTOPPED | WEXITED | WNOWAIT) == -1, errno == EINTR {}
        }
    }

    /// Kills the child process and waits for its end.
    ///
    /// The call can be repeated.
    package func kill() {
        self.reaped.withLock { reaped in
            guard reaped == nil else { return }
            reaped = Self.killAndReap(self.pid, with: self.endSignal)
            self.stopWatcher()
        }
    }

    /// Stops the watcher of a reaped process, which could otherwise kill the next process that gets the same id.
    private func stopWatcher() {
        _ = Self.killAndReap(self.watcher)
        close(self.lifeline)
    }

    private static func killAndReap(_ pid: pid_t, with signal: Int32 = SIGKILL) -> Int32 {
        var status: Int32 = 0
        for signal in [signal, SIGCONT] { _ = HoldfastSystem.kill(pid, signal) }
        while waitpid(pid, &status, 0) == -1, errno == EINTR {}
        return status
    }

    private static func lastLines(of path: String) -> String {
        let descriptor = open(path, O_RDONLY | O_CLOEXEC)
        guard descriptor >= 0 else { return "" }
        defer { close(descriptor) }
        var bytes = [UInt8](repeating: 0, count: 2048)
        let start = max(0, lseek(descriptor, 0, SEEK_END) - off_t(bytes.count))
        let count = max(0, pread(descriptor, &bytes, bytes.count, start))
        return String(decoding: bytes.prefix(count), as: UTF8.self).split(separator: "\n").joined(separator: "\n")
    }

    /// Starts a program in a process group of its own, so that Ctrl-C does not reach it before the test stops it.
    private static func spawn(_ command: [String], input: Int32?, output: String?) throws -> pid_t {
        do {
            return try ProcessLaunch(command, input: input, output: output ?? "/dev/null").start()
        } catch {
            throw LockError(.storeUnavailable, "cannot start \(command[0]): error \(error.code)")
        }
    }
}

extension ChildProcess {
    /// Runs a shell script to its end.
    ///
    /// - Throws: ``LockError`` if it fails.
    package static func shell(_ script: String) async throws {
        let child = try ChildProcess("/bin/sh", arguments: ["-ec", script])
        while !child.hasExited { try await Task.sleep(for: .milliseconds(5)) }
        guard child.status == 0 else { throw LockError(.storeUnavailable, "\(script): \(child.report)") }
    }
}
