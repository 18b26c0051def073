// SPDX-License-Identifier: Apache-2.0

package import HoldfastCore

/// What an operator can do with a job.
///
/// All of it goes through the store, without a connection to any process.
package struct JobControl: Sendable {
    /// Why nothing was done, or why it is not known what was.
    package struct Refusal: Error, CustomStringConvertible {
        /// The reasons, whose names are codes of the HTTP API.
        package enum Reason: String, Sendable {
            case unknownJob, busy, nothingFailed, noProcess, requestLost
        }

        /// The reason.
        package let reason: Reason
        /// One sentence for people.
        package let description: String
    }

    /// How long the processes have to take a request; more than twice the interval of ``RequestWatch``.
    private static let answerTimeout: Duration = .seconds(12)
    /// How long to wait for the lock of a record.
    private static let lockTimeout: Duration = .seconds(5)
    private static let pollInterval: Duration = .milliseconds(200)
    /// How long the store keeps a pause, and anything that must outlast every older record.
    private static let longestRetention: Duration = .seconds(10 * 366 * 24 * 60 * 60)
    /// How long a resume counts: the longest window for a missed time.
    private static let resumeRetention: Duration = .seconds(366 * 24 * 60 * 60)

    private let name: Resource
    private let locks: LockService

    private var engine: Engine { self.locks.engine }

    /// Creates the control of a job, without a request to the store.
    package init(of name: Resource, on locks: LockService) {
        self.name = name
        self.locks = locks
    }

    // MARK: - Runs

    /// Asks for a run, also during a pause, and waits until one process has begun it.
    ///
    /// A run that waits for a restart or a retry is begun instead of a new one.
    ///
    /// - Parameter isRetry: Whether to run the last time that has failed, and not the present one.
    /// - Returns: The request, with the time of its run.
    /// - Throws: ``Refusal``, or an error of the store.
    package func run(isRetry: Bool) async throws -> JobRecord.Request {
        let seen = try await self.read().record
        if let run = seen.run, run.outcome == nil,
            let holder = try await self.locks.holders(of: self.name).first(where: { $0.owner == run.owner })
        {
            throw self.busy(because: holder)
        }
        let id = try await self.changeRecord { record, token, now in
            // The run of another operator's request may have ended while this one waited for the lock.
            guard seen.openRequest(at: now) == nil, record.request?.id == seen.request?.id else {
                throw self.refusal(.busy, saying: "already has a request for a run")
            }
            if isRetry {
                guard let failed = record.failedTime else {
                    throw self.refusal(.nothingFailed, saying: "has no failed run")
                }
                guard record.unfinishedRun?.time ?? failed == failed else {
                    throw self.refusal(.busy, saying: "has to finish an interrupted run first")
                }
            }
            // If this process dies, nobody withdraws the request.
            let end = now + Self.answerTimeout.inSeconds + Double(JobClock.tolerance)
            record.request = JobRecord.Request(id: token, openUntil: end, time: isRetry ? record.failedTime : nil)
            return token
        }
        let deadline = self.engine.now.advanced(by: Self.answerTimeout)
        while true {
            let request = try await self.poll(id).request
            if request.openUntil == nil { return request }
            guard self.engine.now >= deadline, try await self.withdraw(id) else { continue }
            throw self.refusal(
                .noProcess,
                saying:
                    "was not run: no process that has this job is alive, or only ones of 0.3, or this host's clock is behind"
            )
        }
    }

    /// Waits until the run of a request has ended, with its restarts and retries, or no process goes on with it.
    ///
    /// - Returns: The request with an outcome.
    package func awaitOutcome(of taken: JobRecord.Request) async throws -> JobRecord.Request {
        var lastActive = self.engine.now
        while true {
            let (request, state) = try await self.poll(taken.id, orElse: taken)
            if request.outcome != nil { return request }
            guard let run = state.record.run, run.time == taken.time else { throw self.lostRequest }
            let awaitsRetry = self.engine.jobTime.now(for: state.record) < run.retryAt ?? 0
            if (try? await self.locks.holders(of: self.name).isEmpty) != true
                || awaitsRetry && state.pause?.isPaused != true
            {
                lastActive = self.engine.now
            }
            let isAbandoned = lastActive.duration(to: self.engine.now) > Scheduler.lookInterval + Self.answerTimeout
            guard state.record.unfinishedRun == nil || isAbandoned else { continue }
            return JobRecord.Request(
                id: taken.id,
                time: run.time,
                outcome: run.outcome ?? .interrupted,
                error: run.error
            )
        }
    }

    /// Reads a request after a pause, and waits out a short outage.
    private func poll(_ id: FencingToken, orElse known: JobRecord.Request? = nil) async throws -> (
        request: JobRecord.Request, state: JobState
    ) {
        let clock = self.engine.clock
        try await clock.sleep(until: clock.now.advanced(by: Self.pollInterval), tolerance: nil)
        let deadline = self.engine.now.advanced(by: Self.answerTimeout)
        let state = try await BackgroundWork("request for a run", of: self.name, in: self.engine, hasStarted: true)
            .retrying(while: { self.engine.now < deadline }, self.read)
        guard let request = state.record.request?.id == id ? state.record.request : known else {
            throw self.lostRequest
        }
        return (request, state)
    }

    /// - Returns: Whether the request was still open; not if a process has taken it or is about to.
    private func withdraw(_ id: FencingToken) async throws -> Bool {
        do {
            return try await self.changeRecord { record, _, _ in
                guard record.request?.id == id, record.request?.openUntil != nil else { return false }
                record.request = nil
                return true
            }
        } catch let refusal as Refusal where refusal.reason == .busy {
            guard try await self.poll(id).request.openUntil != nil else { return false }
            throw self.refusal(.requestLost, saying: "runs if the holder of its lock releases it within ten minutes")
        }
    }

    // MARK: - Pauses

    /// Pauses or resumes the job; a run in progress goes on.
    ///
    /// - Returns: Whether that has changed anything.
    @discardableResult
    package func setPaused(_ isPaused: Bool, by actor: String, reason: String?) async throws -> Bool {
        let state = try await self.read()
        let time = self.engine.jobTime
        let now = state.record.trustsStoreClock ? time.store ?? time.host : time.host
        let pause = JobPause(isPaused: isPaused, since: now, actor: actor, reason: reason)
        let retention = isPaused ? Self.longestRetention : try self.retention(ofRemoval: Self.resumeRetention)
        return try await self.withRecord(JobPause.name(of: self.name)) { stored, lease in
            guard isPaused != (stored.flatMap(JobPause.init)?.isPaused ?? false) else { return false }
            try await self.write(pause.content, after: stored, under: lease, keptFor: retention)
            return true
        }
    }

    /// Removes the records of a job that no process has any more.
    ///
    /// - Throws: ``Refusal`` if there are none; ``LockError`` with code ``LockError/Code/timeout`` while the job runs.
    package func forget() async throws {
        _ = try await self.read()
        let retention = try self.retention(ofRemoval: .milliseconds(1))
        for name in [self.name, try JobPause.name(of: self.name)] {
            guard try await self.engine.jobStore().job(named: name)?.isRemoved == false else { continue }
            try await self.withRecord(name) { try await self.write("", after: $0, under: $1, keptFor: retention) }
        }
    }

    // MARK: - Records

    private func read() async throws -> JobState {
        let state = try await self.engine.state(ofJob: self.name)
        guard state.isRecorded || state.pause?.isPaused == true else { throw self.unknownJob }
        guard state.stored.flatMap(JobPause.init) == nil else { throw self.unknownJob }
        return state
    }

    /// Changes the record of the schedule; the closure also gets a fencing token and the time.
    private func changeRecord<Result: Sendable>(
        _ change: @escaping @Sendable (inout JobRecord, FencingToken, Double) throws -> Result
    ) async throws -> Result {
        do {
            return try await self.withRecord(self.name) { stored, lease in
                guard let stored, !stored.isRemoved else { throw self.unknownJob }
                var record = JobRecord(stored)
                let now = self.engine.jobTime.now(for: record)
                let result = try change(&record, lease.fencingToken, now)
                try await self.write(record.content, after: stored, under: lease, keptFor: record.retention(at: now))
                return result
            }
        } catch let error as LockError where error.code == .timeout {
            throw self.busy(because: error.blockers.first)
        }
    }

    private func withRecord<Result: Sendable>(
        _ name: Resource,
        work: @escaping @Sendable (StoredJob?, Lease) async throws -> Result
    ) async throws -> Result {
        try await self.locks.withLock(name, waitingAtMost: Self.lockTimeout) { lease in
            try await work(self.engine.jobStore().job(named: name), lease)
        }
    }

    private func write(_ content: String, after previous: StoredJob?, under lease: Lease, keptFor retention: Duration)
        async throws
    {
        let stored = StoredJob(content, after: previous, token: lease.fencingToken)
        guard try await self.engine.jobStore().write(stored, under: lease.core.key, keptFor: retention) else {
            throw LockError(.lost, "the lock on \(lease.resource) was lost")
        }
    }

    private func retention(ofRemoval usual: Duration) throws -> Duration {
        try self.engine.jobStore().needsTombstones ? Self.longestRetention : usual
    }

    private var unknownJob: Refusal { self.refusal(.unknownJob, saying: "has no record (`holdfast jobs` lists them)") }

    private func busy(because holder: Holder?) -> Refusal {
        let process = holder?.owner?.process.name ?? "another process"
        return self.refusal(.busy, saying: "cannot start: \(process) is running it, or holds its lock")
    }

    private var lostRequest: Refusal {
        self.refusal(.requestLost, saying: "may have run: another request or a process of 0.3 has replaced this one")
    }

    private func refusal(_ reason: Refusal.Reason, saying text: String) -> Refusal {
        Refusal(reason: reason, description: "'\(self.name.name)' \(text)")
    }
}
