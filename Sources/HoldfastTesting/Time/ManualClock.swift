// SPDX-License-Identifier: Apache-2.0

public import HoldfastCore
public import HoldfastSystem
internal import Synchronization

/// A clock whose time changes only when a test advances it.
///
/// A test waits until the code under test sleeps, and then advances the clock. Tests therefore never sleep in real
/// time, and never continue too early.
///
/// ```swift
/// let clock = ManualClock()
/// async let work: Void = codeUnderTest(clock: clock)
/// await clock.nextTimerScheduled()       // the code is asleep now
/// clock.advance(by: .seconds(10))        // wakes the code
/// ```
///
/// Sleeping tasks wake in the order of their deadlines, each exactly once. A sleeping task that is cancelled throws
/// `CancellationError` at once.
public final class ManualClock: LeaseClock, TestClock {
    /// The instants of `ContinuousClock`, so that leases need not be generic over their clock.
    public typealias Instant = ContinuousClock.Instant

    private let state: Mutex<ManualClockState>

    /// The start time of the clock.
    public let start: Instant

    /// The time of day at the start, unless another one is given: 2030-01-01 00:30 UTC.
    private static let usualDate = Date(timeIntervalSince1970: 1_893_457_800)

    private let startDate: Date
    /// How often routine work is done at most in one call of ``elapse(_:)``.
    private static let routinesPerElapse = 1000
    /// The time that ``elapse(_:)`` is letting pass.
    private let elapsing = Mutex<(duration: Duration, end: Instant)?>(nil)
    private let tasks = CountingExecutor()
    /// The executor of the simulation that advances this clock, if there is one.
    let simulation = Mutex<(any TaskExecutor)?>(nil)

    /// Creates a clock whose time of day is 2030-01-01 00:30 UTC.
    ///
    /// - Parameter start: The start time. Its value has no meaning.
    public convenience init(start: Instant = ContinuousClock().now) { self.init(start: start, date: Self.usualDate) }

    /// Creates a clock with a time of day, which schedules follow.
    ///
    /// - Parameters:
    ///   - start: The start time. Its value has no meaning.
    ///   - date: The time of day at the start.
    public init(start: Instant = ContinuousClock().now, date: Date) {
        self.start = start
        self.startDate = date
        self.state = Mutex(ManualClockState(now: start))
    }

    /// The time of day.
    public var date: Date { self.startDate.addingTimeInterval(self.elapsed.inSeconds) }

    package var sinceEpoch: Duration { .seconds(self.startDate.timeIntervalSince1970) + self.elapsed }
    package var executor: any TaskExecutor { self.simulation.withLock { $0 } ?? self.tasks }
    package var advancesByItself: Bool { self.simulation.withLock { $0 != nil } }
    package var routineResumesAt: Instant? {
        self.elapsing.withLock { $0 }.map { min($0.end, self.now.advanced(by: $0.duration / Self.routinesPerElapse)) }
    }

    /// The current time of the clock.
    public var now: Instant { self.state.withLock { $0.now } }
    /// One nanosecond.
    public var minimumResolution: Duration { .nanoseconds(1) }
    /// The time by which the clock was advanced since it was created.
    public var elapsed: Duration { self.start.duration(to: self.now) }
    /// The number of tasks that are currently sleeping.
    public var timerCount: Int { self.state.withLock { $0.timers.count } }
    /// The time at which the next task wakes, or `nil` when no task sleeps.
    public var nextDeadline: Instant? { self.state.withLock { $0.timers.first?.deadline } }

    /// Suspends until the clock is advanced to a deadline or beyond it.
    ///
    /// - Parameters:
    ///   - deadline: The time at which to wake. The call returns at once if it is not in the future.
    ///   - tolerance: Ignored.
    /// - Throws: `CancellationError` as soon as the task is cancelled.
    public func sleep(until deadline: Instant, tolerance: Duration? = nil) async throws {
        try Task.checkCancellation()
        let id = self.state.withLock { $0.makeID() }
        defer { self.state.withLock { $0.settle(id) } }
        try await withTaskCancellationHandler {
            try await withCheckedThrowingContinuation { continuation in
                let wakes = self.state.withLock { $0.insert(id: id, at: deadline, .wake(continuation)) }
                Self.perform(wakes)
            }
        } onCancel: {
            Self.perform(self.state.withLock { $0.cancel(id) })
        }
    }

    // MARK: - Moving

    /// Advances the clock by a duration.
    ///
    /// - Parameter duration: The duration; not negative.
    public func advance(by duration: Duration) { self.advance(to: self.now.advanced(by: duration)) }

    /// Advances the clock to an instant, and stops at each deadline on the way to wake the sleeping tasks.
    ///
    /// The woken tasks run on their own executors and can continue after this function returns.
    ///
    /// - Parameter instant: The new time. Earlier instants are ignored.
    public func advance(to instant: Instant) {
        while let timer = self.state.withLock({ $0.next(until: instant) }) { Self.perform([timer]) }
    }

    /// Lets time pass for a `HoldfastService` with this clock, which does all that becomes due meanwhile.
    ///
    /// Unlike ``advance(by:)``, the clock waits at each deadline until the tasks of the service are waiting again. So
    /// leases are renewed, and scheduled jobs run. It does not wait for a job's own calls to the outside.
    /// Sweeps and other routine work are done at most a thousand times in one call.
    ///
    /// - Parameter duration: The duration; not negative.
    public func elapse(_ duration: Duration) async {
        let end = self.now.advanced(by: duration)
        guard !self.advancesByItself else {
            try? await self.sleep(until: end)
            return
        }
        self.elapsing.withLock { $0 = (duration, end) }
        defer { self.elapsing.withLock { $0 = nil } }
        await self.tasks.wheneverIdle {
            guard let timer = self.state.withLock({ $0.next(until: end) }) else { return false }
            Self.perform([timer])
            return true
        }
    }

    // MARK: - Waiting for sleepers

    /// Waits until the code under test starts to sleep.
    ///
    /// Each sleeping task is reported once, in the order in which they started to sleep. A task that started to sleep
    /// before this call is also reported.
    ///
    /// - Returns: The time at which that task will wake, or the present time when the waiting task is cancelled.
    @discardableResult
    public func nextTimerScheduled() async -> Instant {
        await self.rendezvous(.next)
        return self.state.withLock { $0.lastReported }
    }

    /// Waits until at least the given number of tasks sleep at the same time, or the waiting task is cancelled.
    ///
    /// - Parameter count: The number of tasks.
    public func timers(atLeast count: Int) async { await self.rendezvous(.count(count)) }

    private func rendezvous(_ condition: ManualClockState.Condition) async {
        let id = self.state.withLock { $0.makeID() }
        defer { self.state.withLock { $0.settle(id) } }
        await withTaskCancellationHandler {
            await withCheckedContinuation { continuation in
                let resume = self.state.withLock { $0.wait(id: id, for: condition, continuation) }
                if resume { continuation.resume() }
            }
        } onCancel: {
            Self.perform(self.state.withLock { $0.cancel(id) })
        }
    }

    // MARK: - For the simulation

    /// Calls a function when the clock reaches an instant, on the thread that advances the clock.
    ///
    /// - Parameters:
    ///   - delay: The time until the call. Zero calls the function at once.
    ///   - action: The function. It must not block.
    /// - Returns: An id for ``cancel(_:)``.
    @discardableResult
    package func schedule(after delay: Duration, _ action: @escaping @Sendable () -> Void) -> UInt64 {
        let (id, due) = self.state.withLock { state in
            let id = state.makeID()
            return (id, state.insert(id: id, at: state.now.advanced(by: delay), .call(action)))
        }
        Self.perform(due)
        return id
    }

    /// Cancels a scheduled call if it has not been made yet.
    package func cancel(_ id: UInt64) { self.state.withLock { $0.forget(id) } }

    private static func perform(_ actions: [ManualClockState.Action]) {
        for action in actions {
            switch action {
            case .wake(let continuation): continuation.resume()
            case .interrupt(let continuation): continuation.resume(throwing: CancellationError())
            case .call(let function): function()
            case .proceed(let continuation): continuation.resume()
            }
        }
    }
}
