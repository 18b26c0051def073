// SPDX-License-Identifier: Apache-2.0

import Synchronization

/// An object that is notified when a lease is lost, at once and on the thread that detected the loss.
protocol LeaseWatcher: AnyObject, Sendable {
    /// Called when the lease is lost; at most once.
    func leaseWasLost()
}

/// Work in a child task that any thread can cancel, such as the one that detects the loss of a lease.
///
/// Asking another task to cancel the work would need a thread of Swift's concurrency pool. If other code occupies all
/// threads of the pool, the work would continue after the lock has passed to another holder. This type therefore keeps
/// a reference to the task of the work, but only while the work runs, as the documentation of `UnsafeCurrentTask`
/// requires. It calls only `cancel()`, which is also available on `Task`. Source: SE-0304.
package final class GuardedWork: LeaseWatcher {
    private enum State {
        case unstarted
        case cancelledBefore
        case running(UnsafeCurrentTask)
        /// The task's cancellation handlers are running.
        case cancelling
        /// The cancellation handlers are running and the work has ended.
        ///
        /// The task must not end before the handlers return.
        case ending(CheckedContinuation<Void, Never>)
        case over
    }

    private let state = Mutex(State.unstarted)
    private let whenTold: (@Sendable () -> Void)?

    /// Creates a guard for work that has not started.
    ///
    /// - Parameter whenTold: Called after a cancellation, when the work is allowed to end. Used in tests.
    package init(whenTold: (@Sendable () -> Void)? = nil) { self.whenTold = whenTold }

    /// Runs the work in the current task.
    ///
    /// Call it once.
    ///
    /// - Parameter work: The work.
    /// - Throws: The error of the work.
    package func run(_ work: @Sendable () async throws -> Void) async rethrows {
        try await withUnsafeCurrentTask { task in
            if let task { self.begin(task) }
            do {
                try await work()
                if !self.end() { await self.awaitHandlers() }
            } catch {
                if !self.end() { await self.awaitHandlers() }
                throw error
            }
        }
    }

    /// The task of the work; `nil` unless it runs.
    var task: TaskID? {
        self.state.withLock { state in
            if case .running(let task) = state { TaskID(task) } else { nil }
        }
    }

    func leaseWasLost() { self.cancel() }

    /// Cancels the work, also if it has not started; no effect after its end.
    package func cancel() {
        guard self.cancelTask() else { return }
        let waiting = self.state.withLock { state -> CheckedContinuation<Void, Never>? in
            defer { state = .over }
            return if case .ending(let waiting) = state { waiting } else { nil }
        }
        waiting?.resume()
        self.whenTold?()
    }

    /// Cancels the task if it is running.
    ///
    /// This must be a separate function, so that all references to the task are released before the work is allowed to
    /// end. The memory of the task belongs to its parent. Releasing a reference later would write to memory that may
    /// already be reused.
    @inline(never)
    private func cancelTask() -> Bool {
        let task = self.state.withLock { state -> Handle? in
            switch state {
            case .unstarted: state = .cancelledBefore
            case .running(let task):
                state = .cancelling
                return Handle(task: task)
            case .cancelledBefore, .cancelling, .ending, .over: break
            }
            return nil
        }
        // Called without the lock, because it runs the cancellation handlers of the work.
        task?.task.cancel()
        return task != nil
    }

    /// Allows the task reference to be passed out of the lock.
    private struct Handle: @unchecked Sendable {
        let task: UnsafeCurrentTask
    }

    private func begin(_ task: UnsafeCurrentTask) {
        let handle = Handle(task: task)
        let isCancelled = self.state.withLock { state in
            guard case .unstarted = state else { return true }
            state = .running(handle.task)
            return false
        }
        if isCancelled { task.cancel() }
    }

    /// Lets go of the task.
    ///
    /// - Returns: Whether it may end; not while its cancellation handlers run.
    private func end() -> Bool {
        self.state.withLock { state in
            if case .cancelling = state { return false }
            state = .over
            return true
        }
    }

    @concurrent
    private func awaitHandlers() async {
        await withCheckedContinuation { continuation in
            let isOver = self.state.withLock { state in
                guard case .cancelling = state else { return true }
                state = .ending(continuation)
                return false
            }
            if isOver { continuation.resume() }
        }
    }
}
