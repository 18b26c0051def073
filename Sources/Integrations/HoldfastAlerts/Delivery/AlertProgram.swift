// SPDX-License-Identifier: Apache-2.0

import HoldfastSystem
import Synchronization

#if canImport(FoundationEssentials)
import FoundationEssentials
#else
import Foundation
#endif

/// Runs a program for a sink.
///
/// A thread of its own waits for the end, so that no thread of Swift's pool is blocked. The input is a deleted file and
/// not a pipe: the program may read it at any speed or not at all.
final class AlertProgram: Sendable {
    private struct State {
        var isReaped = false
        var continuation: CheckedContinuation<Int32, Never>?
    }

    private let process: pid_t
    private let state = Mutex(State())

    private init(process: pid_t) { self.process = process }

    /// Runs a program, and kills it when the task is cancelled.
    ///
    /// - Parameter command: The program.
    /// - Returns: The exit code; 128 and the number of the signal if a signal ended it, as in shells.
    /// - Throws: ``AlertDeliveryFailure`` if it cannot be started.
    static func run(_ command: CommandAlertSink.Command) async throws -> Int32 {
        let program = AlertProgram(process: try Self.start(command))
        return await withTaskCancellationHandler {
            await withCheckedContinuation { program.wait($0) }
        } onCancel: {
            program.kill()
        }
    }

    /// Ends the program and what it has started.
    ///
    /// A process id is used again only after its process was reaped.
    private func kill() {
        self.state.withLock { if !$0.isReaped { _ = Glibc.kill(-self.process, SIGKILL) } }
    }

    private func wait(_ continuation: CheckedContinuation<Int32, Never>) {
        self.state.withLock { $0.continuation = continuation }
        let context = Unmanaged.passRetained(self)
        var thread = pthread_t()
        let problem = pthread_create(
            &thread,
            nil,
            { context in
                if let context { Unmanaged<AlertProgram>.fromOpaque(context).takeRetainedValue().reap() }
                return nil
            },
            context.toOpaque()
        )
        guard problem == 0 else {
            context.release()
            self.kill()
            self.reap()  // at once, because the program was killed
            return
        }
        pthread_detach(thread)
    }

    private func reap() {
        var information = siginfo_t()
        while waitid(P_PID, id_t(self.process), &information, WEXITED | WNOWAIT) != 0, errno == EINTR {}
        let (status, continuation) = self.state.withLock { state in
            var status: Int32 = 0
            // Nobody knows the exit code if the program has its children reaped by the kernel.
            if waitpid(self.process, &status, 0) != self.process { status = 0 }
            state.isReaped = true
            defer { state.continuation = nil }
            return (status, state.continuation)
        }
        let signal = status & 0x7F
        continuation?.resume(returning: signal == 0 ? (status >> 8) & 0xFF : 128 + signal)
    }

    private static func start(_ command: CommandAlertSink.Command) throws -> pid_t {
        guard let name = command.arguments.first, !name.isEmpty else {
            throw AlertRefusal("there is no program to run")
        }
        let input = try Self.file(with: command.input)
        defer { close(input) }
        var actions = posix_spawn_file_actions_t()
        posix_spawn_file_actions_init(&actions)
        defer { posix_spawn_file_actions_destroy(&actions) }
        posix_spawn_file_actions_adddup2(&actions, input, STDIN_FILENO)
        // NIO's sockets stay open across exec, so the program would keep the port and the connections of a server.
        let descriptors = (try? FileManager.default.contentsOfDirectory(atPath: "/dev/fd/"))?.compactMap { Int32($0) }
        for descriptor in descriptors ?? [] where descriptor > STDERR_FILENO {
            posix_spawn_file_actions_addclose(&actions, descriptor)
        }

        // A group of its own, and no signal that this process blocks or ignores.
        var attributes = posix_spawnattr_t()
        posix_spawnattr_init(&attributes)
        defer { posix_spawnattr_destroy(&attributes) }
        var signals = sigset_t()
        sigemptyset(&signals)
        posix_spawnattr_setsigmask(&attributes, &signals)
        sigfillset(&signals)
        posix_spawnattr_setsigdefault(&attributes, &signals)
        posix_spawnattr_setpgroup(&attributes, 0)
        let flags = POSIX_SPAWN_SETPGROUP | POSIX_SPAWN_SETSIGMASK | POSIX_SPAWN_SETSIGDEF
        posix_spawnattr_setflags(&attributes, Int16(flags))

        let variables = ProcessInfo.processInfo.environment.merging(command.environment) { $1 }
        let arguments = command.arguments.map { strdup($0) } + [nil]
        let environment = variables.map { strdup("\($0.key)=\($0.value)") } + [nil]
        defer { for text in arguments + environment { free(text) } }
        var process = pid_t()
        let problem = posix_spawnp(&process, name, &actions, &attributes, arguments, environment)
        guard problem == 0 else {
            throw AlertDeliveryFailure(description: "\(name) cannot be started: \(String(cString: strerror(problem)))")
        }
        return process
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
            var written = 0
            while written < bytes.count {
                let count = bytes[written...].withUnsafeBytes { write(file, $0.baseAddress, $0.count) }
                if count <= 0, errno != EINTR { break }
                written += max(count, 0)
            }
            if written == bytes.count, lseek(file, 0, SEEK_SET) == 0 { return file }
            close(file)
        }
        throw AlertDeliveryFailure(description: "no temporary file can be written")
    }
}
