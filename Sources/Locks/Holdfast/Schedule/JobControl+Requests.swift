// SPDX-License-Identifier: Apache-2.0

import HoldfastCore
import HoldfastSystem
import Synchronization

/// An operator's request for a run.
extension JobControl {
    /// Asks for a run, also during a pause, and waits until one process has begun it.
    ///
    /// A run that waits for a restart or a retry is begun instead of a new one.
    ///
    /// - Parameters:
    ///   - isRetry: Whether the time has to be an open one; by default it is the last that has failed, and not the present.
    ///   - time: The time to run the job for.
    ///   - isForced: Whether to run a time of which the record cannot tell whether it has succeeded.
    /// - Returns: The request, with the time of its run.
    /// - Throws: ``Refusal``, or an error of the store from before the request.
    package func run(isRetry: Bool, for time: Int64? = nil, isForced: Bool = false) async throws -> JobRecord.Request {
        let read = try await self.read()
        let seen = read.record
        if let run = seen.run, run.outcome == nil,
            let holder = try await self.locks.holders(of: self.name).first(where: { $0.owner == run.owner })
        {
            throw self.busy(because: holder)
        }
        let isSent = Mutex(false)
        do {
            let id = try await self.changeRecord(with: read.notes) { state, token, now in
                // The run of another operator's request may have ended while this one waited for the lock.
                guard seen.openRequest(at: now) == nil, state.record.request?.id == seen.request?.id else {
                    throw self.refusal(.busy, saying: "already has a request for a run")
                }
                let time = time ?? (isRetry ? state.record.times.lastFailed : nil)
                if isRetry, time.map(state.record.times.isOpen) != true {
                    throw self.refusal(
                        .nothingFailed,
                        saying: time.map { "has no open time \(Date(seconds: $0).text)" } ?? "has no failed run"
                    )
                }
                if let time { try self.check(time, in: state, at: now, isForced: isForced) }
                // If this process dies, nobody withdraws the request.
                let end = now + Self.answerTimeout.inSeconds + Double(JobClock.tolerance)
                state.record.request = JobRecord.Request(id: token, openUntil: end, time: time)
                isSent.withLock { $0 = true }
                return token
            }
            return try await self.awaitBeginning(of: id, after: seen.request)
        } catch let error as LockError where isSent.withLock({ $0 }) {
            throw self.refusal(
                .requestLost,
                saying: "may run: the store has failed after the request (\(error.message))"
            )
        }
    }

    /// Refuses a time that must not be run.
    private func check(_ time: Int64, in state: JobState, at now: Double, isForced: Bool) throws {
        let text = Date(seconds: time).text
        guard state.record.unfinishedRun?.time ?? time == time else {
            throw self.refusal(.busy, saying: "has to finish another run first, unless you cancel that")
        }
        let isListed = state.record.times.isOpen(time) || state.record.run?.time == time
        let schedule = state.record.schedule.flatMap(Schedule.parse)
        // An earlier schedule can have had any time.
        let isPossible = schedule?.contains(time) == true || isForced && state.fate(of: time) == .unknown
        guard isListed || isPossible && time <= Int64(now) else {
            let last = schedule?.last(after: 0, through: min(time, Int64(now))).map {
                "; the last one before it is \(Date(seconds: $0).text)"
            }
            throw self.refusal(.notScheduled, saying: "has had no time \(text)\(last ?? "")")
        }
        switch state.fate(of: time) {
        case .succeeded: throw self.refusal(.succeeded, saying: "has already succeeded for \(text)")
        case .unknown where !isForced:
            throw self.refusal(
                .outcomeUnknown,
                saying:
                    "was not run, because its record cannot know whether \(text) has succeeded; check that, and force it"
            )
        case .unknown, .notSucceeded: return
        }
    }

    private func awaitBeginning(of id: FencingToken, after previous: JobRecord.Request?) async throws
        -> JobRecord.Request
    {
        let deadline = self.engine.now.advanced(by: Self.answerTimeout)
        while true {
            let request = try await self.poll(id).request
            if request.openUntil == nil { return request }
            guard self.engine.now >= deadline, try await self.withdraw(id, restoring: previous) else { continue }
            throw self.refusal(
                .noProcess,
                saying: "was not run: no process that has this job is alive, or this host's clock is behind"
            )
        }
    }

    /// Waits until the run of a request has ended, with its restarts and retries, or no process goes on with it.
    ///
    /// - Returns: The request with an outcome.
    /// - Throws: ``Refusal`` with the reason `requestLost`, whatever has failed: the run has begun.
    package func awaitOutcome(of taken: JobRecord.Request) async throws -> JobRecord.Request {
        do { return try await self.pollOutcome(of: taken) } catch let error as LockError {
            throw self.refusal(.requestLost, saying: "has begun, but its outcome cannot be read (\(error.message))")
        }
    }

    private func pollOutcome(of taken: JobRecord.Request) async throws -> JobRecord.Request {
        var lastActive = self.engine.now
        while true {
            let (request, state) = try await self.poll(taken.id, orElse: taken)
            if request.outcome != nil { return request }
            guard let run = state.record.run, run.time == taken.time else { throw self.lostRequest }
            let awaitsRetry = self.engine.jobTime.now(for: state.record) < run.retryAt ?? 0
            if (try? await self.locks.holders(of: self.name).isEmpty) != true
                || awaitsRetry && state.notes.pause == nil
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
        try await self.pause()
        let deadline = self.engine.now.advanced(by: Self.answerTimeout)
        let state = try await BackgroundWork("request for a run", of: self.name, in: self.engine, hasStarted: true)
            .retrying(while: { self.engine.now < deadline }, self.read)
        guard let request = state.record.request?.id == id ? state.record.request : known else {
            throw self.lostRequest
        }
        return (request, state)
    }

    /// Puts the request before it back, by which a cancellation knows its run.
    ///
    /// - Returns: Whether the request was still open; not if a process has taken it or is about to.
    private func withdraw(_ id: FencingToken, restoring previous: JobRecord.Request?) async throws -> Bool {
        do {
            return try await self.changeRecord(with: self.read().notes) { state, _, _ in
                guard state.record.request?.id == id, state.record.request?.openUntil != nil else { return false }
                state.record.request = previous
                return true
            }
        } catch let refusal as Refusal where refusal.reason == .busy {
            guard try await self.poll(id).request.openUntil != nil else { return false }
            throw self.refusal(.requestLost, saying: "runs if the holder of its lock releases it within ten minutes")
        }
    }

    private var lostRequest: Refusal {
        self.refusal(
            .requestLost,
            saying: "may have run: another request has replaced this one, or the store has lost it"
        )
    }
}
