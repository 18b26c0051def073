// SPDX-License-Identifier: Apache-2.0

import ShopAPI

extension Judge {
    /// Each payment and message is booked at most once, and exactly once if a client was told so.
    func paidOnce() -> [Finding] {
        let bookings = Dictionary(grouping: self.history.bookings, by: \.key)
        let attempts = Dictionary(grouping: self.history.calls.filter { $0.request.key != nil }) {
            $0.request.key ?? ""
        }
        var findings: [Finding] = []
        var charged: [Int: Int] = [:]
        for (key, calls) in attempts {
            let (booked, account) = (bookings[key] ?? [], calls[0].request.account)
            let subject = account == nil ? "message" : "payment"
            if let account { charged[account, default: 0] += booked.count }
            if booked.isEmpty, let success = calls.first(where: { $0.outcome == .succeeded }) {
                findings.append(Finding("a \(subject) is acknowledged and not booked", [Event(success)]).atAnySpeed)
            }
            if account != nil { findings += self.wrongReceipts(among: calls, of: booked) }
            for (first, second) in zip(booked, booked.dropFirst()) {
                let events = [first, second].flatMap { booking in
                    [Event("call \(booking.call) books \(key)", at: booking.time)]
                        + calls.filter { $0.id == booking.call }.map(Event.init)
                }
                let call = calls.first { $0.id == first.call }
                let limit = call.flatMap { self.limit(ofRecording: first, by: $0) }
                findings.append(Finding("a \(subject) is booked twice", events, allowedBy: limit).atAnySpeed)
            }
        }
        for account in Set(charged.keys).union(self.history.paid.keys) {
            let (booked, counted) = (charged[account] ?? 0, self.history.paid[account] ?? 0)
            guard booked != counted else { continue }
            let event = Event(
                "account \(account) has \(booked) bookings, and counts \(counted)",
                at: self.history.time.upperBound
            )
            findings.append(Finding("an account differs from its payments", [event]).atAnySpeed)
        }
        return findings
    }

    /// Finds the answers to a payment, repeats included, whose receipt is not that of a booking.
    private func wrongReceipts(among calls: [History.Call], of bookings: [History.Booking]) -> [Finding] {
        calls.filter { call in call.outcome == .succeeded && !bookings.contains { $0.call == call.number } }.map {
            Finding("a payment is answered with a wrong receipt", [Event($0)]).atAnySpeed
        }
    }

    /// Returns why the booking of a message may lack its record: the replica or its database crashed just then.
    private func limit(ofRecording booking: History.Booking, by call: History.Call) -> Manual? {
        guard call.request.account == nil, !self.history.commitsRecords, call.outcome != .succeeded else { return nil }
        let faults = self.faults(during: booking.time...booking.time + Self.timeToReact)
        if faults.contains(where: { $0.kind == .kill(replica: call.replica) }) { return .unrecordedMessage }
        return faults.contains { $0.kind == .store(restartsSource: true) } ? .failedMessage : nil
    }

    /// Each time of a schedule has one result or a reported reason, no other time has a result, and one replica leads.
    func jobs() -> [Finding] {
        Shop.jobs(inRelease: 0).keys.flatMap {
            self.wrongResults(of: $0) + self.missingResults(of: $0) + self.wrongOpenTimes(of: $0)
        }
            + self.history.repeatedRuns.keys.flatMap(self.repeats) + self.leaders()
    }

    /// Returns for each replica that ran at a time whether its schedule has that time.
    private func isScheduled(_ job: String, at time: Double) -> [Bool] {
        self.history.processes.filter { ($0.started...$0.ended).contains(time) }.map { process in
            Shop.jobs(inRelease: process.release)[job].map { Int(time).isMultiple(of: $0) } ?? false
        }
    }

    private func wrongResults(of job: String) -> [Finding] {
        Dictionary(grouping: self.history.results[job] ?? []) { $0 }.compactMap { time, results in
            let events = [Event("\(job) is committed \(results.count) × for this time", at: time)]
            let scheduled = self.isScheduled(job, at: time)
            if results.count > 1 {
                return Finding("a job has two results for one time", events).atAnySpeed
            }
            // Before the first start, no replica was up: that time was missed, and may be made up for.
            guard !scheduled.isEmpty, !scheduled.contains(true) else { return nil }
            return Finding("a job has run for a time that no replica had scheduled then", events)
        }
    }

    /// Finds runs that found their result, which only the death of a replica or the loss of the lock during the work excuses.
    private func repeats(of job: String) -> [Finding] {
        (self.history.repeatedRuns[job] ?? []).map { time in
            let commit = self.history.commits[job]?[time] ?? time
            let faults = self.faults(during: commit...commit + Self.timeToReact)
            let hasDied = faults.contains { if case .kill = $0.kind { true } else { false } }
            let hasLostLock = !faults.isEmpty && self.history.interruptedRuns[job]?.contains(time) == true
            let wasInterrupted = hasDied || hasLostLock
            let event = Event("\(job) runs a second time for this time", at: time)
            return Finding(
                "a run that has committed is repeated",
                [event],
                allowedBy: wasInterrupted && !self.history.commitsRecords ? .restartedRun : nil
            ).atAnySpeed
        }
    }

    /// Returns the times of a job that all replicas had scheduled, and for which none has committed.
    func timesWithoutResult(of job: String) -> [Double] {
        let results = Set(self.history.results[job] ?? [])
        let first = (self.history.time.lowerBound + Self.timeToRecover).rounded(.up)
        let times = stride(from: first, to: self.history.time.upperBound - Shop.lease, by: 1)
        return times.filter { Set(self.isScheduled(job, at: $0)) == [true] && !results.contains($0) }
    }

    private func missingResults(of job: String) -> [Finding] {
        self.timesWithoutResult(of: job).filter { self.history.failedRuns[job]?.contains($0) != true }.map { time in
            let wasBusy = self.history.verdicts.contains {
                $0.time > time && $0.runsInProgress[job] ?? .infinity < time
            }
            return Finding(
                "a time of a job has neither a result nor a reason",
                [Event("\(job) is due", at: time)],
                allowedBy: wasBusy ? .skippedTime : nil
            )
        }
    }

    /// Compares the open times of `holdfast jobs` with the results.
    private func wrongOpenTimes(of job: String) -> [Finding] {
        guard let open = self.history.openTimes[job] else { return [] }
        // A missed time is listed after a minute.
        let hidden = self.timesWithoutResult(of: job).filter { $0 < open.askedAt - 60 && !open.listed.contains($0) }
        let lost = hidden.dropFirst(open.unlisted).map {
            Finding("a time of a job has no result, and is not open", [Event("\(job) is due", at: $0)])
        }
        let committed = open.listed.filter { self.history.commits[job]?[$0] ?? .infinity < open.askedAt }
        return lost
            + committed.sorted().filter { _ in self.history.commitsRecords }.map {
                Finding("a time of a job is open after its commit", [Event("\(job) is due", at: $0)]).atAnySpeed
            }
    }

    private func leaders() -> [Finding] {
        let beats = self.history.heartbeats
        let end = History.Heartbeat(token: .infinity, time: self.history.time.upperBound)
        let start = History.Heartbeat(token: 0, time: self.history.time.lowerBound)
        return zip([start] + beats, beats + [end]).compactMap { before, after in
            let events = [before, after].map { Event("the leader with the token \($0.token) writes", at: $0.time) }
            if after.token < before.token {
                return Finding("a former leader writes after its successor", events).atAnySpeed
            }
            guard after.time - before.time > Self.timeToRecover else { return nil }
            let secondsWithoutCause = stride(from: before.time, to: after.time, by: 1).count {
                self.faults(during: $0...$0, lasting: Shop.lease).isEmpty
            }
            return Finding(
                "nobody leads",
                events,
                allowedBy: Double(secondsWithoutCause) <= Self.timeToRecover ? .deadHolder : nil
            )
        }
    }
}
