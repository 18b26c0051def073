// SPDX-License-Identifier: Apache-2.0

import HoldfastSystem
import Synchronization

/// The child tasks of a cache service, to which any other task can add.
///
/// To wake another thread takes longer than a whole load whose loader does not suspend, so a task can begin on the thread
/// that adds it. `Task.immediate` would have the task-local values of the caller, and a detached task would lack those of
/// the service. The caller therefore lends its thread to a *starter*: a parked task of the service that adds the child.
package final class ServiceTasks: Sendable {
    package typealias Job = @concurrent @Sendable () async -> Void

    /// The limit for loads and the number of caches bound it.
    private let queue = AsyncStream<Job>.makeStream(bufferingPolicy: .unbounded)
    private let parked = ParkedStarters()

    /// Runs a job on another thread, as soon as the service runs.
    ///
    /// - Returns: `false` if the service has stopped.
    @discardableResult
    package func add(_ job: @escaping Job) -> Bool {
        if case .enqueued = self.queue.continuation.yield(job) { true } else { false }
    }

    /// Runs a job on this thread until it suspends, or as ``add(_:)`` does if no starter is free.
    ///
    /// Do not call it under a lock or on an actor.
    func addImmediately(_ job: @escaping Job) {
        if Self.runsOnPool, let starter = self.parked.take() { starter.resume(with: job) } else { self.add(job) }
    }

    /// Whether the current task prefers no executor.
    ///
    /// Jobs belong on the executor of the service, and must not hold up that of a caller, which may be an event loop.
    private static var runsOnPool: Bool { withUnsafeCurrentTask { $0?.unownedTaskExecutor == nil } }

    /// Runs jobs until ``finish()`` or the cancellation of the task, and then cancels them and waits for their end.
    func run() async {
        await withDiscardingTaskGroup { group in
            if #available(macOS 26.0, *), Self.runsOnPool {
                // A job can start another one before it suspends.
                for _ in 0..<2 * Processor.count { group.addTask { await Starter().run(parkingIn: self.parked) } }
            }
            for await job in self.queue.stream { group.addTask(operation: job) }
            group.cancelAll()
            self.parked.close()
        }
    }

    /// Accepts no further jobs.
    func finish() { self.queue.continuation.finish() }
}

/// Starts each job of a mailbox as a child task, on the thread that has delivered it.
@available(macOS 26.0, *)
private actor Starter {
    /// Serial, because only one task uses it.
    private final class CurrentThread: SerialExecutor {
        func enqueue(_ job: consuming ExecutorJob) { job.runSynchronously(on: self.asUnownedSerialExecutor()) }
    }

    private let executor = CurrentThread()

    nonisolated var unownedExecutor: UnownedSerialExecutor { self.executor.asUnownedSerialExecutor() }

    func run(parkingIn parked: ParkedStarters) async {
        await withDiscardingTaskGroup { await self.start(from: Mailbox(parkingIn: parked), in: &$0) }
    }

    private func start(from mailbox: Mailbox, in group: inout DiscardingTaskGroup) async {
        while let job = await mailbox.next() { group.addImmediateTask(operation: job) }
    }
}

/// An actor that lets its one starter in only when there is a job.
///
/// A continuation would not do, because the runtime always resumes that on its pool.
private actor Mailbox {
    final class Gate: SerialExecutor {
        let parked: ParkedStarters
        let delivery = Mutex<ServiceTasks.Job?>(nil)

        init(parked: ParkedStarters) { self.parked = parked }

        func enqueue(_ task: consuming ExecutorJob) { self.parked.add(.init(gate: self, task: UnownedJob(task))) }
    }

    private let gate: Gate

    init(parkingIn parked: ParkedStarters) { self.gate = Gate(parked: parked) }

    nonisolated var unownedExecutor: UnownedSerialExecutor { self.gate.asUnownedSerialExecutor() }

    /// Returns the next job; `nil` when the service has stopped.
    @inline(never)
    func next() -> ServiceTasks.Job? { self.gate.delivery.withLock { $0.take() } }
}

/// The starters that wait in front of their mailboxes.
private final class ParkedStarters: Sendable {
    struct Parked {
        let gate: Mailbox.Gate
        let task: UnownedJob

        /// Runs the starter on this thread until it is parked again; without a job, it ends.
        func resume(with job: ServiceTasks.Job?) {
            self.gate.delivery.withLock { $0 = job }
            self.task.runSynchronously(on: self.gate.asUnownedSerialExecutor())
        }
    }

    /// `nil` when the service has stopped.
    private let starters = Mutex<[Parked]?>([])

    func add(_ starter: Parked) {
        if self.starters.withLock({ $0?.append(starter) }) == nil { starter.resume(with: nil) }
    }

    func take() -> Parked? { self.starters.withLock { $0?.popLast() } }

    func close() { for starter in self.starters.withLock({ $0.take() }) ?? [] { starter.resume(with: nil) } }
}
