// SPDX-License-Identifier: Apache-2.0

import CHoldfastProcess
import HoldfastSystem
import Synchronization

/// A command with a guard process, which kills all processes of the command at a deadline, and if this process dies.
///
/// CHoldfastProcess.h describes which processes the guard can kill.
package final class GuardedChild: Sendable {
    /// The end of a command.
    package enum End: Sendable, Hashable {
        /// It exited.
        case exited(Int32)
        /// It was ended by a signal.
        case signalled(Int32)
        /// It could not be started; an error number.
        case notStarted(Int32)

        /// Whether the command ran at all.
        package var isStarted: Bool {
            if case .notStarted = self { false } else { true }
        }

        /// The signal that ended the command.
        package var signal: Int32? {
            if case .signalled(let signal) = self { signal } else { nil }
        }

        /// The exit code, the same as in shells.
        package var status: Int32 {
            switch self {
            case .exited(let code): code
            case .signalled(let signal): ExitStatus.signalled(signal)
            case .notStarted(let number): number == ENOENT ? ExitStatus.notFound : ExitStatus.notExecutable
            }
        }
    }

    private struct State {
        var handle: UInt = 0
        var process: Int32?
        var end: End?
        var wasKilledAtDeadline = false
        /// The latest time to kill the group, after it was asked to end.
        var killAt = Int64.max
        var waiters: [CheckedContinuation<End, Never>] = []
    }

    private let state = Mutex(State())
    private let onRefusal: (@Sendable (Int32) -> Void)?

    /// Starts a command.
    ///
    /// - Parameters:
    ///   - arguments: The command and its arguments; at least one.
    ///   - environment: The whole environment of the command, as `NAME=value`.
    ///   - output: A descriptor for its stdout, or `nil` to share that of this process.
    ///   - joinsJob: Whether the command stays in the process group of this process if there is a terminal, like the
    ///     commands of one shell job. Otherwise it has its own group.
    ///   - deadline: The time at which the command is killed, in nanoseconds since boot.
    ///   - onRefusal: Called with the id of a process of the command that cannot be signalled, because it runs as
    ///     another user; must not block.
    /// - Throws: ``CommandFailure`` if the process cannot be created.
    package init(
        _ arguments: [CText],
        environment: [CText],
        output: Int32? = nil,
        joinsJob: Bool = false,
        deadline: Int64 = .max,
        onRefusal: (@Sendable (Int32) -> Void)? = nil
    ) throws {
        self.onRefusal = onRefusal
        let context = Unmanaged.passRetained(self)  // released at the last event
        let handle = Self.withCStrings(arguments) { arguments in
            Self.withCStrings(environment) { environment in
                hf_child_start(
                    arguments,
                    environment,
                    output ?? -1,
                    joinsJob ? 1 : 0,
                    deadline,
                    { event, value, context in
                        guard let context else { return }
                        GuardedChild.received(
                            event: event,
                            value: value,
                            child: Unmanaged<GuardedChild>.fromOpaque(context)
                        )
                    },
                    context.toOpaque()
                )
            }
        }
        guard let handle else {
            let problem = Errno.text
            context.release()
            throw CommandFailure(ExitStatus.unavailable, message: "cannot start a process: \(problem)")
        }
        self.state.withLock { $0.handle = UInt(bitPattern: handle) }
    }

    deinit {
        // The last event was delivered, because the C code holds a reference until then.
        let handle = self.state.withLock { $0.handle }
        if handle != 0 { hf_child_free(OpaquePointer(bitPattern: handle)) }
    }

    /// Whether the command was killed because the deadline passed.
    package var wasKilledAtDeadline: Bool { self.state.withLock { $0.wasKilledAtDeadline } }

    /// The command's process id while it runs.
    package var process: Int32? { self.state.withLock { $0.end == nil ? $0.process : nil } }

    /// Waits until the command and all other processes of its group have ended.
    ///
    /// Cancellation does not interrupt this: the end of a command that was asked to stop must still be awaited.
    package func end() async -> End {
        await withCheckedContinuation { continuation in
            let end = self.state.withLock { state -> End? in
                if state.end == nil { state.waiters.append(continuation) }
                return state.end
            }
            if let end { continuation.resume(returning: end) }
        }
    }

    /// Waits until several children have ended.
    ///
    /// Cancellation kills them; their end is still awaited.
    package static func ends(of children: [GuardedChild]) async -> [End] {
        await withTaskCancellationHandler {
            var ends: [End] = []
            for child in children { ends.append(await child.end()) }
            return ends
        } onCancel: {
            for child in children { child.setDeadline(0) }
        }
    }

    /// Sends a signal to all processes of the command.
    package func signal(_ number: Int32) {
        self.withHandle { hf_child_signal($0, number) }
    }

    /// Forwards a signal that this process received, unless the command received it as well: Ctrl-C, `kill %1` and
    /// systemd signal all processes.
    package func pass(_ number: Int32) {
        self.withHandle { hf_child_pass($0, number) }
    }

    /// Changes the deadline; a deadline in the past kills the command now.
    ///
    /// This does not give a command that was asked to end more time.
    ///
    /// - Parameter deadline: The time in nanoseconds since boot.
    package func setDeadline(_ deadline: Int64) { self.moveDeadline(deadline, isLast: false) }

    /// Asks the command to end, and kills it at a deadline.
    ///
    /// - Parameter deadline: The time in nanoseconds since boot.
    package func stop(killAt deadline: Int64) {
        self.moveDeadline(deadline, isLast: true)
        self.signal(SIGTERM)
        self.signal(SIGCONT)
    }

    private func moveDeadline(_ deadline: Int64, isLast: Bool) {
        // The call is made under the lock, so that an event of another lease cannot undo a stop. It does not block.
        self.state.withLock { state in
            if isLast { state.killAt = min(state.killAt, deadline) }
            guard state.end == nil, let handle = OpaquePointer(bitPattern: state.handle) else { return }
            hf_child_set_deadline(handle, min(state.killAt, deadline))
        }
    }

    private func withHandle(_ body: (OpaquePointer) -> Void) {
        // The handle is valid as long as self exists.
        let handle = self.state.withLock { $0.end == nil ? $0.handle : 0 }
        if let handle = OpaquePointer(bitPattern: handle) { body(handle) }
    }

    private static func received(event: Int32, value: Int32, child: Unmanaged<GuardedChild>) {
        switch hf_child_event(UInt32(event)) {
        case HF_CHILD_STARTED: child.takeUnretainedValue().state.withLock { $0.process = value }
        case HF_CHILD_STOPPED: hf_stop_with(value)
        case HF_CHILD_REFUSED: child.takeUnretainedValue().onRefusal?(value)
        case HF_CHILD_DEADLINE: child.takeUnretainedValue().state.withLock { $0.wasKilledAtDeadline = true }
        case HF_CHILD_EXITED: child.takeRetainedValue().ended(.exited(value))
        case HF_CHILD_EXEC_FAILED: child.takeRetainedValue().ended(.notStarted(value))
        default: child.takeRetainedValue().ended(.signalled(value))
        }
    }

    private func ended(_ end: End) {
        let waiters = self.state.withLock { state in
            state.end = end
            defer { state.waiters = [] }
            return state.waiters
        }
        for waiter in waiters { waiter.resume(returning: end) }
    }

    private static func withCStrings<Result>(
        _ strings: [CText],
        do body: (UnsafePointer<UnsafeMutablePointer<CChar>?>) -> Result
    ) -> Result {
        let pointers = UnsafeMutablePointer<UnsafeMutablePointer<CChar>?>.allocate(capacity: strings.count + 1)
        for (index, string) in strings.enumerated() {
            let copy = UnsafeMutablePointer<CChar>.allocate(capacity: string.bytes.count + 1)
            for (offset, byte) in string.bytes.enumerated() { copy[offset] = CChar(bitPattern: byte) }
            copy[string.bytes.count] = 0
            pointers[index] = copy
        }
        pointers[strings.count] = nil
        defer {
            for index in strings.indices { pointers[index]?.deallocate() }
            pointers.deallocate()
        }
        return body(pointers)
    }
}
