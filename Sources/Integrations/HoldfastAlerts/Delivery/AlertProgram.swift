// SPDX-License-Identifier: Apache-2.0

import Dispatch
import HoldfastSystem
import Synchronization

/// Runs a program for a sink.
///
/// A thread of its own waits for the end, so that no thread of Swift's pool is blocked. The input is a deleted file and
/// not a pipe: the program may read it at any speed or not at all.
///
/// swift-subprocess would be a further package for each service that sends alerts.
final class AlertProgram: Sendable {
    private let process: pid_t
    private let isReaped = Mutex(false)

    private init(process: pid_t) { self.process = process }

    /// Runs a program, and kills it when the task is cancelled.
    ///
    /// - Parameter command: The program.
    /// - Returns: The exit code; 128 and the number of the signal if a signal ended it, as in shells.
    /// - Throws: ``AlertDeliveryFailure`` if it cannot be started.
    static func run(_ command: CommandAlertSink.Command) async throws -> Int32 {
        let program = AlertProgram(process: try Self.start(command))
        return await withTaskCancellationHandler {
            await withCheckedContinuation { continuation in
                DispatchQueue(label: "holdfast.alerts.program").async { continuation.resume(returning: program.reap()) }
            }
        } onCancel: {
            program.stop()
        }
    }

    /// Ends the program and what it has started.
    ///
    /// A process id is used again only after its process was reaped.
    private func stop() {
        self.isReaped.withLock { if !$0 { _ = kill(-self.process, SIGKILL) } }
    }

    /// Waits for the end of the program, and returns its exit code.
    private func reap() -> Int32 {
        var information = siginfo_t()
        while waitid(P_PID, id_t(self.process), &information, WEXITED | WNOWAIT) != 0, errno == EINTR {}
        let status = self.isReaped.withLock { isReaped -> Int32 in
            isReaped = true
            var status: Int32 = 0
            // Nobody knows the exit code if the program has its children reaped by the kernel.
            return waitpid(self.process, &status, 0) == self.process ? status : 0
        }
        let signal = status & 0x7F
        return signal == 0 ? (status >> 8) & 0xFF : 128 + signal
    }

    private static func start(_ command: CommandAlertSink.Command) throws -> pid_t {
        guard let name = command.arguments.first, !name.isEmpty else {
            throw AlertRefusal("there is no program to run")
        }
        let input = try Self.file(with: command.input)
        defer { close(input) }
        let variables = ProcessInfo.processInfo.environment.merging(command.environment) { $1 }
        do {
            return try ProcessLaunch(command.arguments, environment: variables, input: input).start()
        } catch {
            let reason = String(cString: strerror(error.code))
            throw AlertDeliveryFailure(description: "\(name) cannot be started: \(reason)")
        }
    }

    /// A file without a name, in memory where possible.
    private static func file(with bytes: [UInt8]) throws -> Int32 {
        let folders = ["/dev/shm", ProcessInfo.processInfo.environment["TMPDIR"] ?? "/tmp", "/tmp"]
        for folder in folders {
            var path = Array("\(folder)/holdfast-alert-XXXXXX".utf8CString)
            let file = mkstemp(&path)
            guard file >= 0 else { continue }
            _ = fcntl(file, F_SETFD, FD_CLOEXEC)
            unlink(path)
            let isWritten = (try? FileDescriptor(borrowing: file).write(bytes)) != nil
            if isWritten, lseek(file, 0, SEEK_SET) == 0 { return file }
            close(file)
        }
        throw AlertDeliveryFailure(description: "no temporary file can be written")
    }
}
