// SPDX-License-Identifier: Apache-2.0

import HoldfastCore

/// What the store has on a job, with the rules that processes and operators share; times are seconds since 1970.
struct JobState: Sendable {
    /// What is known of a time of the schedule.
    enum Fate { case succeeded, notSucceeded, unknown }

    var record = JobRecord()
    var notes = JobNotes()
    /// The version of the record that the next write follows.
    var stored: StoredJob?
    /// Whether the store can have a record at all.
    var keepsRecords = true
    /// Whether the stored record is what remains of an unscheduled job, whatever ``record`` has become since.
    var isRetired = false

    /// Whether the store has a record, and not only the trace of one that was removed.
    var isRecorded: Bool { self.stored?.isRemoved == false }

    /// Whether operators see the record.
    var isListed: Bool { self.isRecorded && !self.isRetired }

    /// Returns what stands for the record while there is none.
    func announcement(at now: Double) -> JobNotes.Announcement? {
        self.notes.announcement.flatMap { !self.isListed && Int64(now) < $0.until ? $0 : nil }
    }

    /// Returns whether a time is inside a pause, or was dismissed.
    func isExcused(_ time: Int64, at now: Double) -> Bool {
        self.record.times.isExcused(time) || self.notes.pauses(at: now).contains { $0.contains(time) }
    }

    /// Returns the first time of a schedule after another one that is neither past nor inside a pause.
    func firstTime(of schedule: Schedule, after start: Int64, at now: Double) -> Int64? {
        self.notes.pauses(at: now).reduce(self.record.firstTime(of: schedule, after: start)) { time, pause in
            time.map(pause.contains) == true ? self.record.firstTime(of: schedule, after: pause.upperBound - 1) : time
        }
    }

    /// Returns the last time of a schedule after a start that has come and is not inside a pause.
    func lastTime(of schedule: Schedule, after start: Int64, at now: Double) -> Int64? {
        self.notes.pauses(at: now).reversed().reduce(schedule.last(after: start, through: Int64(now))) { time, pause in
            time.map(pause.contains) == true ? schedule.last(after: start, through: pause.lowerBound - 1) : time
        }
    }

    /// Accounts for the times that nobody will begin by itself any more, and moves what is owed out of pauses.
    mutating func settle(_ schedule: Schedule, at now: Double) {
        if self.record.times.accounted == nil, let owed = self.record.owed {
            self.record.times.restart(after: max(self.record.latest ?? .min, min(owed - 1, Int64(now))))
        }
        // The end of a pause decides about the times since its beginning.
        let end = min(Int64(now) - self.record.window, self.notes.pause.map { Int64($0.since) } ?? .max)
        self.pass(through: end, of: schedule, at: now)
        if let next = self.record.next, self.isExcused(next, at: now) {
            self.record.next = self.firstTime(of: schedule, after: next, at: now)
        }
        if let due = self.record.due, !self.record.isPast(due), self.isExcused(due, at: now) {
            self.record.due = self.firstTime(of: schedule, after: due, at: now)
        }
    }

    /// Accounts for the times up to an end for which no run was begun.
    mutating func pass(through end: Int64, of schedule: Schedule, at now: Double) {
        let pauses = self.notes.pauses(at: now)
        if let run = self.record.run {
            let inProgress = run.idleSince + (run.outcome == nil ? RunOperation.heartbeatInterval : 0)
            self.record.times.pass(
                through: min(end, Int64(inProgress)),
                of: schedule,
                excusing: pauses,
                isSkipped: true
            )
        }
        self.record.times.pass(through: end, of: schedule, excusing: pauses)
    }

    /// Returns what a settled record knows of a time.
    func fate(of time: Int64) -> Fate {
        let times = self.record.times
        if let run = self.record.run, run.time == time { return run.completion == .done ? .succeeded : .notSucceeded }
        if times.isOpen(time) || times.isExcused(time) { return .notSucceeded }
        if times.madeUp.contains(where: { $0.contains(time) }) { return .succeeded }
        guard let accounted = times.accounted, time >= accounted.lowerBound else { return .unknown }
        if accounted.contains(time) { return .succeeded }
        return self.record.isPast(time) ? .unknown : .notSucceeded
    }
}

extension Engine {
    /// Returns the store as one that keeps records of schedules, or throws `unsupported`.
    func jobStore() throws(LockError) -> any JobStore {
        if let store = self.jobs { return store }
        return try self.store.keepingJobs()
    }

    /// Settles a record for an operator, whose clock must not let times pass that have not come for the processes.
    func settle(_ state: inout JobState) {
        guard let schedule = state.record.schedule.flatMap(Schedule.parse) else { return }
        let time = self.jobTime
        let storeTime = state.record.trustsStoreClock ? time.store : nil
        let mayBeAhead = time.store == nil && self.capabilities.scope == .network
        state.settle(schedule, at: storeTime ?? time.host - Double(mayBeAhead ? JobClock.tolerance : 0))
    }

    /// Reads the records of a job.
    func state(ofJob name: Resource) async throws -> JobState {
        let notes = JobNotes.name(of: name)
        try await self.jobClock.refresh(in: self)
        return JobState(of: name, notes: notes, in: try await self.jobStore().jobs(named: [name, notes]))
    }
}

extension JobState {
    /// Finds the two records of a job among others.
    init(of name: Resource, notes: Resource, in found: [Resource: StoredJob]) {
        self.init(
            record: found[name].map(JobRecord.init) ?? JobRecord(),
            notes: found[notes].flatMap(JobNotes.init) ?? JobNotes(),
            stored: found[name]
        )
        self.isRetired = self.isRecorded && self.record.isRetired
    }
}
