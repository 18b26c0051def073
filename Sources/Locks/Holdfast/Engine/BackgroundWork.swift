// SPDX-License-Identifier: Apache-2.0

package import HoldfastCore
import HoldfastSystem
import Synchronization

/// The one rule for errors of the store in work that no caller waits for, such as a schedule or an election.
///
/// A lasting refusal, such as a wrong password, ends only work that has not had an answer yet. Every other error of the
/// store is waited out. Meanwhile the log and the health check say so.
package final class BackgroundWork: Sendable {
    /// The work whose request for a lock is being made, for which a position in the queue is a success.
    @TaskLocal static var requesting: BackgroundWork?

    /// The pause between two attempts.
    static let pause: Duration = .seconds(1)
    /// The pause between two attempts to write the result of work.
    private static let pauseOfWrites: Duration = .milliseconds(100)

    private struct State {
        var hasStarted: Bool
        /// The code of the error that is being waited out.
        var failure: LockError.Code?
        var isStopping = false
        /// Whether a shutdown is in progress whose deadline is the end of the lock service.
        var stopsWithService = false
        var isUnscheduled = false
    }

    /// Woken by ``stop(withService:)``.
    let stopRequest = Wakeup()
    private let kind: String
    private let resource: Resource
    private let engine: Engine
    private let state: Mutex<State>

    /// Creates the state of some work.
    ///
    /// - Parameters:
    ///   - kind: What the work is, for the log.
    ///   - resource: Its name.
    ///   - engine: The engine.
    ///   - hasStarted: Whether the store has already answered.
    init(_ kind: String, of resource: Resource, in engine: Engine, hasStarted: Bool = false) {
        self.kind = kind
        self.resource = resource
        self.engine = engine
        self.state = Mutex(State(hasStarted: hasStarted))
    }

    /// Creates the state of an election whose loop is outside this module.
    package convenience init(electionOf resource: Resource, on locks: LockService) {
        self.init("election", of: resource, in: locks.engine)
    }

    deinit {
        guard self.state.withLock({ $0.failure != nil }) else { return }
        let key = ObjectIdentifier(self)
        self.engine.state.withLock { $0.backgroundFailures[key] = nil }
    }

    /// Whether a lasting refusal is waited out.
    package var hasStarted: Bool { self.state.withLock { $0.hasStarted } }
    /// Whether the first call of the store has ended.
    package var hasTried: Bool { self.state.withLock { $0.hasStarted || $0.failure != nil } }

    /// Whether the work was asked to stop.
    var isStopping: Bool { self.state.withLock { $0.isStopping } }

    /// Asks work with a grace period to begin nothing new, and to end.
    ///
    /// - Parameter withService: Whether the lock service will stop at a deadline, which is then also that of all writes.
    package func stop(withService: Bool) {
        self.state.withLock { state in
            state.isStopping = true
            state.stopsWithService = state.stopsWithService || withService
        }
        self.stopRequest.wake(.stopped)
    }

    /// Whether the work was asked to stop for good.
    package var isUnscheduled: Bool { self.state.withLock { $0.isUnscheduled } }

    /// Asks a schedule to stop for good; a run in progress has its grace period, however often that is asked.
    package func unschedule() {
        self.state.withLock { $0.isUnscheduled = true }
        self.stop(withService: false)
    }

    /// Cancels a run that is in its grace period.
    func endGracePeriod() { self.stopRequest.wake(.finished) }

    /// Makes the work wait out a lasting refusal from the beginning.
    package func skipStart() { self.state.withLock { $0.hasStarted = true } }

    /// Requests a lock, for which a position in the queue counts as a success too.
    package func requestingLock<Result>(_ request: () async throws -> Result) async rethrows -> Result {
        try await Self.$requesting.withValue(self) { try await request() }
    }

    /// Returns whether an error is waited out.
    package func waitsOut(_ error: any Error) -> Bool {
        guard let error = error as? LockError else { return false }
        return error.code == .lost || error.isWaitedOut(afterSuccess: self.hasStarted)
    }

    /// Makes a call once, and notes its result.
    func attempt<Result>(_ call: () async throws -> Result) async throws -> Result {
        do {
            let result = try await call()
            self.noteSuccess()
            return result
        } catch let error as LockError where self.waitsOut(error) && !Task.isCancelled {
            self.note(error)
            throw error
        }
    }

    /// Repeats a call while its errors are waited out and a condition holds.
    ///
    /// - Throws: The last error of the call, the reason why the service has stopped, or `CancellationError`.
    func retrying<Result>(
        every pause: Duration = BackgroundWork.pause,
        while isWanted: () -> Bool = { true },
        _ call: () async throws -> Result
    ) async throws -> Result {
        try await RetrySchedule(base: pause, cap: pause).retrying(
            while: { self.waitsOut($0) && isWanted() },
            sleep: { pause in
                try self.engine.checkNotStopped()
                try await self.engine.clock.sleep(until: self.engine.clock.now.advanced(by: pause), tolerance: nil)
            },
            { try await self.attempt(call) }
        )
    }

    /// Repeats the write of a result, even if the service has stopped.
    ///
    /// When the task is cancelled or the write is no longer wanted, it is repeated for the outage timeout, or until the
    /// deadline of a shutdown.
    func insisting<Result>(while isWanted: () -> Bool = { true }, _ write: () async throws -> Result) async throws
        -> Result
    {
        var deadline: Engine.Instant?
        while true {
            do { return try await self.attempt(write) } catch  where self.waitsOut(error) {
                if deadline == nil, Task.isCancelled || !isWanted(), !self.state.withLock({ $0.stopsWithService }) {
                    deadline = self.engine.now.advanced(by: self.engine.configuration.outageTimeout)
                }
                guard deadline.map({ self.engine.now < $0 }) ?? true,
                    await self.engine.pauseUncancelled(for: Self.pauseOfWrites)
                else { throw error }
            }
        }
    }

    /// Notes that the store has answered.
    func noteSuccess() {
        self.engine.calls.count(.background, on: self.resource, error: nil)
        let hadFailed = self.state.withLock { state in
            state.hasStarted = true
            return state.failure.take() != nil
        }
        guard hadFailed else { return }
        self.engine.state.withLock { $0.backgroundFailures[ObjectIdentifier(self)] = nil }
        self.engine.log?.log("\(self.kind) works again", at: .notice, fields: [LockNames.resource: self.resource.name])
    }

    private func note(_ error: LockError) {
        self.engine.calls.count(.background, on: self.resource, error: error)
        let isNews = self.state.withLock { state in
            defer { state.failure = error.code }
            return state.failure != error.code
        }
        self.engine.state.withLock { $0.backgroundFailures[ObjectIdentifier(self)] = (self.resource, error) }
        if isNews { self.warn("\(self.kind) waits for the store", error: error) }
    }

    /// Logs a failure of the work.
    func warn(_ message: String, error: any Error) {
        let fields = [LockNames.resource: self.resource.name, LockNames.error: ErrorText.detailed(error)]
        self.engine.log?.log(message, at: .warning, fields: fields)
    }
}

/// A schedule or a campaign that is ready to run.
package struct BackgroundJob: Sendable {
    /// Its errors of the store.
    package let work: BackgroundWork
    /// Runs it until the task is cancelled.
    package let run: @Sendable () async throws -> Void

    /// Logs that it has ended because of an error.
    package func reportEnd(_ error: any Error) { self.work.warn("background job has ended", error: error) }
}

extension Engine {
    /// Throws the reason why the service has stopped, if it has.
    func checkNotStopped() throws(LockError) {
        if self.state.withLock({ $0.phase == .stopped }) { throw self.stoppedError }
    }

    /// Checks that the store can grant an exclusive lock with some options, without a request.
    func check(_ options: LockOptions, for resource: Resource) throws(LockError) {
        if let atMost = options.atMost, atMost <= .zero {
            throw LockError(.invalidArgument, "atMost must be above zero; use nil for no limit")
        }
        let request = LockRequest(
            id: self.identifiers.requestID(),
            resource: resource,
            owner: OwnerID(process: self.identity, serial: 0),
            lease: self.effectiveLease(options.lease(orElse: self.configuration.lease))
        )
        try self.capabilities.check(request)
    }

    /// Sleeps, in a task of the service if the caller is cancelled.
    ///
    /// - Returns: Whether the time has passed; not if the caller is cancelled and the service has stopped.
    func pauseUncancelled(for duration: Duration) async -> Bool {
        let end = self.now.advanced(by: duration)
        let sleep: @Sendable () async -> Bool = {
            (try? await self.clock.sleep(until: end.clockInstant, tolerance: nil)) != nil
        }
        if await sleep() { return true }
        let limit = end.advanced(by: Limits.maximumLease)
        return await self.call(for: self.identifiers.requestID(), until: limit, sleep) { _ in } ?? false
    }
}
