// SPDX-License-Identifier: Apache-2.0

import HoldfastCore
import HoldfastSystem
import Synchronization

extension Engine {
    /// The work that is due now.
    private struct Work {
        var renewals: [LeaseCore] = []
        var losses: [LeaseCore] = []
        var cleanUps: [CleanUp] = []
        var sleepers: [Wakeup] = []
        var calls: [@Sendable () async -> Void] = []
    }

    /// Runs the background work until the task is cancelled: deadlines, renewals, clean-ups and the work of the store.
    ///
    /// - Parameter endsService: Returns whether an error that has ended the work of the store also ends the service.
    /// - Throws: That error.
    func run(endingIf endsService: @escaping @Sendable (any Error) -> Bool) async throws {
        guard self.begin() else {
            throw LockError(.invalidArgument, "run() of a lock service can be called only once")
        }
        // A strong reference, because a weak one would slow down all other references to this object. Cancelled below.
        let subscription = self.store.subscribe { signal in self.receive(signal) }
        self.warnings?.onWarning { [log = self.log] in log?.log($0, at: .warning) }
        self.wakeStarting()
        defer {
            subscription.cancel()
            self.stop()
        }
        do {
            try await withThrowingTaskGroup(of: Void.self) { group in
                group.addTask { try await self.runStore(endingIf: endsService) }
                // Optimised builds of Swift 6.3.1 run a task with the preference `nil` on the global pool, whatever the
                // group prefers.
                if let executor = self.renewalExecutor {
                    group.addTask(executorPreference: executor) { await self.keepTime() }
                } else {
                    group.addTask { await self.keepTime() }
                }
                group.addTask { await self.detectDeadlocks() }
                group.addTask { try await KeeperSearch(engine: self).run() }
                group.addTask { await self.awaitStopRequest() }
                // The first task to end stops the service. Holders and waiting requests are notified before the other
                // tasks are awaited, because their deadlines are no longer monitored.
                let first = await group.nextResult()
                if case .failure(let error as LockError) = first { self.stop(because: error) } else { self.stop() }
                await self.awaitBackgroundReleases(of: nil)
                group.cancelAll()
                try first?.get()
            }
        } catch is CancellationError {
            return
        }
    }

    /// Runs the work of the store, and begins it anew after an error that does not end the service.
    ///
    /// Meanwhile each call gets the refusal too, which the health check and the verdict show.
    private func runStore(endingIf endsService: (any Error) -> Bool) async throws {
        var logged: String?
        while true {
            do { return try await self.store.run() } catch  where !Task.isCancelled && !endsService(error) {
                let text = ErrorText.forLog(error)
                if exchange(&logged, with: text) != text {
                    self.log?.log("the store refuses, and is asked again", at: .error, fields: [LockNames.error: text])
                }
            }
            try await self.clock.sleep(until: self.clock.now.advanced(by: BackgroundWork.pause), tolerance: nil)
        }
    }

    /// Waits until the service is asked to stop, and then for the leases of clients that would end with it.
    private func awaitStopRequest() async {
        _ = await self.stopRequest.wait()
        guard let end = self.state.withLock({ $0.clientLeasesEnd }) else { return }
        try? await self.clock.sleep(until: end.clockInstant, tolerance: nil)
    }

    private func begin() -> Bool {
        self.state.withLock { state in
            guard state.phase == .idle else { return false }
            state.phase = .running
            return true
        }
    }

    /// Wakes the requests that wait for the service to start.
    private func wakeStarting() {
        let events = self.state.withLock { state in
            defer { state.starting = [:] }
            return Array(state.starting.values)
        }
        for event in events { event.wake(.admitted) }
    }

    /// Ends all waiting requests and leases.
    func stop(because failure: LockError? = nil) {
        let (events, cores) = self.state.withLock { state -> ([Wakeup], [LeaseCore]) in
            state.phase = .stopped
            state.failure = state.failure ?? failure
            state.cleanUps = [:]
            state.limited = [:]
            state.calls = []
            state.dueChecks = DeadlockAgenda()
            let sleepers = state.waiting.values.map(\.event) + state.starting.values + state.callers.values
            return (sleepers, Array(state.leases.values))
        }
        for event in events { event.wake(.stopped) }
        for core in cores where core.end(.stopped) { self.forget(core, because: .stopped) }
    }

    // MARK: - Whether it runs

    var isRunning: Bool { self.state.withLock { $0.phase == .running } }

    /// The shortest time that a request waits for `run()`, whatever its wait limit.
    ///
    /// The task that calls `run()` may be about to start.
    private static let startupGrace: Duration = .seconds(1)

    /// Waits until the service is running.
    ///
    /// - Throws: ``LockError`` with code ``LockError/Code/notRunning`` when it does not start in time, or has
    ///   stopped.
    func ensureRunning(for id: RequestID, until deadline: Instant?) async throws {
        let started = self.now
        let limit = started.advanced(by: self.configuration.startupTimeout)
        let end = deadline.map { min(max($0, started.advanced(by: Self.startupGrace)), limit) } ?? limit
        while true {
            let event = Wakeup()
            let phase = self.state.withLock { state in
                if state.phase == .idle { state.starting[id] = event }
                return state.phase
            }
            switch phase {
            case .running: return
            case .stopped: throw self.stoppedError
            case .idle: break
            }
            // The timekeeper is not running yet, so this function has its own timer.
            let reasons = await event.wait(until: end.clockInstant, on: self.clock)
            _ = self.state.withLock { $0.starting.removeValue(forKey: id) }
            if reasons.contains(.admitted) { continue }
            if reasons.contains(.cancelled) { throw CancellationError() }
            // The service may have started at the same moment as the timer ended.
            guard self.state.withLock({ $0.phase == .idle }) else { continue }
            throw LockError(.notRunning, "the lock service is not running: call its run() in a task or a service group")
        }
    }

    // MARK: - Time

    private func keepTime() async {
        await withDiscardingTaskGroup { group in
            while !Task.isCancelled {
                let (work, next) = self.collect(at: self.now)
                for sleeper in work.sleepers { sleeper.wake(.timer) }
                for core in work.losses { self.forget(core, because: .deadline) }
                // One batch for each server, so that a server that does not answer does not delay the renewals of
                // others.
                let servers = Dictionary(grouping: work.renewals) { self.store.server(of: $0.key.resource) }
                for (_, cores) in servers.sorted(by: { $0.key < $1.key }) {
                    for batch in cores.chunked(by: Limits.maximumRenewalBatch) {
                        group.addTask { await self.renew(Array(batch)) }
                    }
                }
                for call in work.calls { group.addTask { await call() } }
                for cleanUp in work.cleanUps { group.addTask { await self.retry(cleanUp) } }
                await self.sleep(until: next)
            }
        }
    }

    /// Sleeps until an instant, or until an earlier deadline is set.
    private func sleep(until instant: Instant?) async {
        guard let instant else {
            _ = await self.timerEvent.wait()
            return
        }
        if let executor = self.renewalExecutor {
            executor.wake(after: self.now.duration(to: instant)) { [timerEvent] in timerEvent.wake(.timer) }
            _ = await self.timerEvent.wait()
            return
        }
        // Clocks limit the length of a sleep. After a day, the deadline is checked again.
        let end = min(instant, self.now.advanced(by: .seconds(24 * 60 * 60)))
        _ = await self.timerEvent.wait(until: end.clockInstant, on: self.clock)
    }

    /// Collects the work that is due.
    ///
    /// - Returns: The work, and the next deadline.
    private func collect(at now: Instant) -> (Work, Instant?) {
        var work = Work()
        var limited: [LeaseCore] = []
        let leases = self.state.withLock { state -> [LeaseCore] in
            var leases: [LeaseCore] = []
            swap(&work.calls, &state.calls)
            for key in state.wheel.due(at: now) {
                switch key {
                case .lease(let id): if let core = state.leases[id] { leases.append(core) }
                case .limit(let id): if let core = state.limited[id] { limited.append(core) }
                case .deadlocks(let id):
                    if let watch = state.watches[id] { state.dueChecks.add(watch, after: watch.checks) }
                    work.sleepers.append(self.deadlockEvent)
                case .mode(let id):
                    if let core = state.leases[id] {
                        work.calls.append { await self.cleanUpMode(of: core, by: self.confirmMode) }
                    }
                case .wait(let id): if let waiting = state.waiting[id] { work.sleepers.append(waiting.event) }
                case .call(let id): if let caller = state.callers[id] { work.sleepers.append(caller) }
                case .cleanUp(let id): if let cleanUp = state.cleanUps[id] { work.cleanUps.append(cleanUp) }
                }
            }
            return leases
        }
        for core in limited { self.enforceLimit(of: core, at: now) }
        var checks: [(RequestID, Instant)] = []
        for core in leases {
            switch core.action(at: now) {
            case .renew:
                work.renewals.append(core)
                // The safety margin is monitored while the renewal is in progress.
                checks.append((core.key.id, core.stopAt))
            case .stop: work.losses.append(core)
            case .wait: checks.append((core.key.id, core.nextCheck(gridFrom: self.origin)))
            }
        }
        let next = self.state.withLock { state -> Instant? in
            for (id, instant) in checks where state.leases[id] != nil { state.wheel.set(.lease(id), at: instant) }
            state.armed = state.wheel.next
            return state.armed
        }
        return (work, next)
    }

    // MARK: - Renewals and clean-ups

    private func renew(_ cores: [LeaseCore]) async {
        let sentAt = self.now
        let replies: [RenewReply]
        do {
            replies = try await self.renewInStore(cores)
        } catch {
            // After an error, the state of the leases is unknown; they are not lost.
            replies = Array(repeating: .unknown, count: cores.count)
            for core in cores { core.renewalFailed(error) }
        }
        for (core, reply) in zip(cores, replies) { self.renewalEnded(core, reply: reply, sentAt: sentAt) }
        for case (let core, .unknown) in zip(cores, replies) { self.note(.renewalUnanswered, with: core) }
        self.observe(.renewed(.init(replies, duration: sentAt.duration(to: self.now))))
    }

    /// Repeats the withdrawal of a request.
    private func retry(_ cleanUp: CleanUp) async {
        do {
            _ = try await self.store.withdraw(cleanUp.key)
            self.state.withLock { $0.cleanUps[cleanUp.key.id] = nil }
        } catch {
            var next = cleanUp
            let instant = self.now.advanced(by: self.identifiers.pause(&next.schedule))
            let mustWake = self.state.withLock { state -> Bool in
                guard state.phase == .running, instant < cleanUp.until else {
                    state.cleanUps[cleanUp.key.id] = nil
                    return false
                }
                state.cleanUps[cleanUp.key.id] = next
                return Self.setTimer(.cleanUp(cleanUp.key.id), at: instant, in: &state)
            }
            if mustWake { self.timerEvent.wake(.timer) }
        }
    }
}
