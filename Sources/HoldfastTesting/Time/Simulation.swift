// SPDX-License-Identifier: Apache-2.0

internal import Synchronization

/// Runs asynchronous code in virtual time on one thread, in an order that is determined by a seed.
///
/// One random job runs at a time. When no job is ready, the clock jumps to the next timer. An hour of leases and
/// renewals therefore takes milliseconds, and a failed run can be repeated with the same seed.
///
/// ```swift
/// let simulation = Simulation(seed: 42)
/// try simulation.run(for: .seconds(60)) { simulation in
///     try await simulation.clock.sleep(for: .seconds(50))     // takes no real time
/// }
/// ```
///
/// The code must wait only with ``clock`` and structured concurrency. `Task.sleep`, Dispatch and detached tasks run
/// outside the simulation. Code that iterates over a `Dictionary` or `Set` is repeated exactly only if the environment
/// variable `SWIFT_DETERMINISTIC_HASHING` is set.
///
/// The approach follows FoundationDB: "Testing Distributed Systems with Deterministic Simulation" (Will Wilson, Strange
/// Loop 2014).
public final class Simulation: Sendable {
    /// An error of the simulation itself.
    public enum Failure: Error, Sendable, Hashable {
        /// The body has not returned, but no job is ready and no task sleeps.
        case stalled(seed: UInt64)
        /// The body has not returned within its limit of virtual time, and was cancelled.
        case overtime(seed: UInt64)
    }

    private struct State {
        var generator: SeededGenerator
        var processes = 0
    }

    /// The additional virtual time for a body to return after it was cancelled.
    private static let grace: Duration = .seconds(600)

    /// The seed of all random decisions.
    public let seed: UInt64
    /// The clock of the virtual time.
    public let clock: ManualClock
    private let scheduler: SeededScheduler
    private let state: Mutex<State>

    /// Creates a simulation.
    ///
    /// - Parameter seed: The seed of all random decisions.
    public init(seed: UInt64) {
        self.seed = seed
        self.clock = ManualClock()
        var generator = SeededGenerator(seed: seed)
        self.scheduler = SeededScheduler(generator: generator.fork())
        self.state = Mutex(State(generator: generator))
    }

    /// The number of jobs that have run so far.
    public var steps: Int { self.scheduler.steps }

    /// Creates a new random number generator.
    ///
    /// The same order of calls results in the same generators.
    public func makeGenerator() -> SeededGenerator { self.state.withLock { $0.generator.fork() } }

    /// Creates a process that can be paused separately.
    ///
    /// Run tasks on it with `group.addTask(executorPreference:)`.
    ///
    /// - Parameter name: The name of the process in messages.
    /// - Returns: The process.
    public func makeProcess(_ name: String) -> SimulatedProcess {
        let index = self.state.withLock { state in
            state.processes += 1
            return state.processes
        }
        return SimulatedProcess(name: name, index: index, scheduler: self.scheduler, clock: self.clock)
    }

    /// Runs a body on the calling thread until it returns.
    ///
    /// The thread computes the whole time, so it does not block a thread of the concurrency pool by waiting.
    ///
    /// - Parameters:
    ///   - limit: The limit of virtual time.
    ///   - body: The code to run, on its own process.
    /// - Returns: The result of the body.
    /// - Throws: The error of the body, or ``Failure``.
    public func run<Value: Sendable>(
        for limit: Duration,
        _ body: @escaping @Sendable (Simulation) async throws -> Value
    ) throws -> Value {
        let (outcome, main) = (Outcome<Value>(), self.makeProcess("main"))
        self.clock.simulation.withLock { $0 = main }
        defer { self.clock.simulation.withLock { $0 = nil } }
        // The root of all other tasks. It is unstructured, because no task could await it: this thread runs its jobs.
        let root = Task(executorPreference: main) {
            do {
                outcome.set(.success(try await body(self)))
            } catch {
                outcome.set(.failure(error))
            }
        }
        let end = self.clock.now.advanced(by: limit)
        if try self.turn(until: end, outcome) { return try outcome.value().get() }
        root.cancel()
        _ = try self.turn(until: end.advanced(by: Self.grace), outcome)
        throw Failure.overtime(seed: self.seed)
    }

    /// Runs jobs and advances the clock until there is an outcome.
    ///
    /// - Returns: Whether there was an outcome in time.
    private func turn<Value>(until end: ContinuousClock.Instant, _ outcome: Outcome<Value>) throws -> Bool {
        while !outcome.isSet {
            if self.scheduler.step() { continue }
            guard let next = self.clock.nextDeadline else { throw Failure.stalled(seed: self.seed) }
            guard next <= end else { return false }
            self.clock.advance(to: next)
        }
        return true
    }
}

/// The result of a simulation's body.
private final class Outcome<Value: Sendable>: Sendable {
    private let result = Mutex<Result<Value, any Error>?>(nil)

    var isSet: Bool { self.result.withLock { $0 != nil } }

    func set(_ result: Result<Value, any Error>) { self.result.withLock { $0 = result } }

    func value() throws -> Result<Value, any Error> {
        guard let result = self.result.withLock({ $0 }) else { throw CancellationError() }
        return result
    }
}
