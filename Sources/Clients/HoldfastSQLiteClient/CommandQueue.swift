// SPDX-License-Identifier: Apache-2.0

public import Dispatch
public import Synchronization

/// A queue that runs jobs one after the other, in batches: on the thread of a caller if that is quick, otherwise on a
/// thread of its own.
///
/// To wake a thread costs about as much as a whole transaction. A short job therefore runs at once on the thread that
/// submits it, if the queue is idle. The queue's own thread takes over when other jobs arrive meanwhile, or when the job
/// would block. While it has several callers, it polls for new jobs for a short time before it sleeps, and so runs many in
/// one transaction. Jobs ignore the cancellation of their callers.
///
/// The code is inlinable so that it is specialised for the jobs of other modules.
@usableFromInline
package final class CommandQueue<Job: Sendable>: Sendable {
    /// The thread on which a batch runs.
    @usableFromInline
    package enum Thread: Sendable, Hashable {
        /// The thread of a caller, which must not block.
        case caller
        /// The thread of the queue.
        case queue
    }

    @usableFromInline
    struct State {
        @usableFromInline var jobs: [Job] = []
        @usableFromInline var isRunning = false
    }

    /// How long to poll for another job before the thread sleeps.
    ///
    /// The time is about as long as a caller needs to wake up, which is 50 µs or more on a virtual machine.
    @inlinable static var spinLimit: Duration { .microseconds(100) }
    /// For how many batches a batch with several jobs counts as a sign of several callers.
    @inlinable static var memory: Int { 16 }
    /// The maximum number of jobs in one batch, which blocks other processes for about 5 ms.
    @inlinable static var maximumBatch: Int { 64 }

    @usableFromInline let queue = DispatchQueue(label: "holdfast.sqlite.commands", qos: .userInitiated)
    @usableFromInline let state = Mutex(State())
    @usableFromInline let arrivals = Atomic<Int>(0)
    @usableFromInline let spins: Bool
    @usableFromInline let run: @Sendable ([Job], Thread) -> Bool

    /// Creates a queue.
    ///
    /// - Parameters:
    ///   - spins: Whether to poll for more jobs before the thread sleeps. It wastes time on a machine with one
    ///     processor.
    ///   - run: The function that runs a batch; the queue calls it for one batch at a time. On the thread of a caller, it
    ///     returns `false` if the batch would block. It must not have run any job then.
    package init(spins: Bool, run: @escaping @Sendable ([Job], Thread) -> Bool) {
        self.spins = spins
        self.run = run
    }

    /// Adds a job.
    ///
    /// - Parameters:
    ///   - job: The job.
    ///   - isShort: Whether the job takes so little time that it can run on this thread.
    @inlinable
    package func submit(_ job: Job, isShort: Bool = false) {
        let mustStart = self.state.withLock { state in
            defer { state.isRunning = true }
            if state.isRunning || !isShort { state.jobs.append(job) }
            return !state.isRunning
        }
        self.arrivals.add(1, ordering: .releasing)
        guard mustStart else { return }
        if isShort { self.runHere(job) } else { self.queue.async { self.drain() } }
    }

    /// Runs a job on this thread, and leaves those that arrive meanwhile to the thread of the queue.
    @inlinable
    func runHere(_ job: Job) {
        if !self.run([job], .caller) {
            self.queue.async {
                _ = self.run([job], .queue)
                self.drain()
            }
        } else if !self.end() {
            self.queue.async { self.drain() }
        }
    }

    @inlinable
    func drain() {
        // The number of batches after which a single caller gets its own thread back.
        var batchesLeft = 0
        while true {
            let seen = self.arrivals.load(ordering: .acquiring)
            if let batch = self.nextBatch() {
                _ = self.run(batch, .queue)
                batchesLeft = batch.count > 1 ? Self.memory : batchesLeft - 1
            } else if !self.spins || batchesLeft <= 0 || !self.spin(while: seen) {
                if self.end() { return }
            }
        }
    }

    /// Polls for a new job for a short time.
    ///
    /// - Returns: Whether a job arrived.
    @inlinable
    func spin(while seen: Int) -> Bool {
        let start = ContinuousClock.now
        repeat {
            for _ in 0..<64 where self.arrivals.load(ordering: .relaxed) != seen { return true }
        } while start.duration(to: .now) < Self.spinLimit
        return false
    }

    @inlinable
    func nextBatch() -> [Job]? {
        self.state.withLock { state in
            guard !state.jobs.isEmpty else { return nil }
            let batch = Array(state.jobs.prefix(Self.maximumBatch))
            state.jobs.removeFirst(batch.count)
            return batch
        }
    }

    /// Ends a run, unless more jobs have arrived.
    @inlinable
    func end() -> Bool {
        self.state.withLock { state in
            guard state.jobs.isEmpty else { return false }
            state.isRunning = false
            return true
        }
    }
}
