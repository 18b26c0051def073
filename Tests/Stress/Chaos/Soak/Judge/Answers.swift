// SPDX-License-Identifier: Apache-2.0

import ShopAPI

extension Judge {
    /// An answer with a row that had been changed before the request.
    struct OutdatedAnswer {
        let call: History.Call
        let row: History.RowID
        let change: History.Change
        /// The seconds from the commit, or from the end of an outage of the store, to the request.
        let staleness: Double
    }

    /// Each answer has all of its rows, in a state that the database had, and is for the user who asked.
    func wholeAndOwn() -> [Finding] {
        self.history.calls.compactMap { call in
            guard let kind = self.defect(of: call) else { return nil }
            return Finding(kind, [Event(call)]).atAnySpeed
        }
    }

    private func defect(of call: History.Call) -> String? {
        if case .failed(status: 401, _, _) = call.outcome { return "a session is forgotten before it expires" }
        guard call.outcome == .succeeded, !call.request.rows.isEmpty else { return nil }
        guard let page = call.page else { return "an answer cannot be decoded" }
        guard page.user == call.request.login?.user else { return "a page is that of another user" }
        guard page.rows.map({ History.RowID(table: $0.table, id: $0.id) }) == call.request.rows,
            page.rows.allSatisfy({ $0.lines.count == Shop.linesOfRow })
        else { return "an answer lacks rows or lines" }
        let hasExisted = zip(call.request.rows, page.rows).allSatisfy { id, row in
            let change = self.changes(of: id, from: row.version).first
            let wasWritten = change?.version == row.version && change?.sent ?? 0 < call.time.upperBound
            return (row.version == 0 || wasWritten) && Set(row.lines) == [id.description]
        }
        return hasExisted ? nil : "an answer has a state that its row never had"
    }

    /// No answer has a row that was changed more than the delay before the request, or by the same replica.
    func fresh() -> [Finding] { self.staleRows() + self.staleSales() }

    private func staleSales() -> [Finding] {
        self.history.calls.filter { $0.request.path == "/sales" }.compactMap { call in
            guard let count = call.number, let commit = self.history.sales.dropFirst(count).first,
                call.time.lowerBound - commit > Self.delay
            else { return nil }
            let events = [Event("sale \(count + 1) is committed", at: commit), Event(call)]
            let limit = self.limit(ofStaleness: call.time.lowerBound - commit, at: commit)
            return Finding("a change of a busy table is seen late; \(Manual.delay.citation)", events, allowedBy: limit)
        }
    }

    private func staleRows() -> [Finding] {
        self.outdatedAnswers().compactMap { answer in
            let commit = answer.change.acknowledged ?? answer.change.sent
            let events = [Event("\(answer.row) gets version \(answer.change.version)", at: commit), Event(answer.call)]
            if answer.change.replica == answer.call.replica {
                return Finding("a replica serves what it has removed; \(Manual.ownRemoval.citation)", events).atAnySpeed
            }
            guard answer.staleness > Self.delay else { return nil }
            let faults = self.faults(during: commit...commit + Self.delay)
            let lacksReader =
                answer.row.table.isWatched && answer.staleness < 5
                && faults.contains { if case .kill = $0.kind { true } else { false } }
            let ofSlowStore = self.limit(ofStaleness: answer.staleness, at: commit)
            let subject = answer.row.table.isWatched ? "a change that the feed follows" : "a removal"
            return Finding(
                "\(subject) is seen late; \(Manual.delay.citation)",
                events,
                allowedBy: lacksReader ? .killedReader : ofSlowStore
            )
        }
    }

    /// Returns the outdated answers, the stalest first; those that lack lines have no version, and are not whole.
    func outdatedAnswers() -> [OutdatedAnswer] {
        self.history.calls.flatMap { call in
            (call.page?.rows ?? []).filter { !$0.lines.isEmpty }.compactMap { row -> OutdatedAnswer? in
                let id = History.RowID(table: row.table, id: row.id)
                guard let change = self.changes(of: id, from: row.version + 1).first(where: { $0.acknowledged != nil }),
                    let commit = change.acknowledged, commit < call.time.lowerBound
                else { return nil }
                let outage = self.faults(during: commit...commit + Self.delay).last(where: \.concernsStore)
                let staleness = call.time.lowerBound - (outage?.time.upperBound ?? commit)
                return staleness > 0 ? OutdatedAnswer(call: call, row: id, change: change, staleness: staleness) : nil
            }
        }.sorted { $0.staleness > $1.staleness }
    }

    /// Returns the changes of a row that have at least a version, by a binary search.
    private func changes(of row: History.RowID, from version: Int) -> ArraySlice<History.Change> {
        let all = self.history.changes[row] ?? []
        var range = all.indices
        while !range.isEmpty {
            let middle = (range.lowerBound + range.upperBound) / 2
            range = all[middle].version < version ? middle + 1..<range.upperBound : range.lowerBound..<middle
        }
        return all[range.lowerBound...]
    }

    /// A call fails only during a fault or shortly after it, and a replica ends only when and as it is told.
    func available() -> [Finding] {
        let processes = self.history.processes.compactMap { process in
            process.failure.map { Finding("a replica has not ended as told", [Event($0, at: process.ended)]) }
        }
        let calls = self.history.calls.filter {
            $0.hasFailed && !$0.request.mayFail && self.faults(during: $0.time).isEmpty
        }
        let refusals = self.history.refusals.filter {
            !self.isAllSlow(during: $0...$0) && self.faults(during: $0...$0).isEmpty
        }
        let timeouts = self.timeoutsOfSlowStore()
        let failures = calls.compactMap { call in
            guard timeouts.contains(call.id) else { return self.failure(of: call) }
            return Finding("a call times out", [Event(call)], allowedBy: .slowCalls)
        }
        return processes + failures
            + refusals.map { Finding("a read is refused without a rush", [Event("a replica is full", at: $0)]) }
    }

    private func failure(of call: History.Call) -> Finding? {
        var kind = "a call gets no answer"
        if case .failed(let status, let text, let asksForRetry) = call.outcome {
            // A lost session is judged with the answers.
            if status == 401 { return nil }
            if status == 409, !asksForRetry, self.wasInterrupted(before: call) {
                return Finding("the outcome of a payment is unknown", [Event(call)], allowedBy: .unknownOutcome)
            }
            if status == 409, asksForRetry, !self.leftAttempts(before: call, within: Self.delay).isEmpty {
                return Finding("a key is in use", [Event(call)], allowedBy: .keyInUse)
            }
            kind = "a call fails with \(status) \(text)"
        }
        let recovery = call.request.key == nil ? Self.timeToRecover : Shop.lease
        return Finding(
            kind,
            [Event(call)],
            allowedBy: self.faults(during: call.time, lasting: recovery).isEmpty ? nil : .recovery
        )
    }

    /// Returns whether an earlier attempt of the same payment has met a fault, or was cancelled because its client left.
    private func wasInterrupted(before call: History.Call) -> Bool {
        call.request.account != nil
            && self.history.calls.contains { earlier in
                let time = earlier.time.lowerBound...earlier.time.upperBound + Shop.accountTimeout
                guard earlier.request.key == call.request.key, earlier.time.lowerBound < call.time.lowerBound else {
                    return false
                }
                return earlier.outcome == .left || earlier.outcome != .succeeded && !self.faults(during: time).isEmpty
            }
    }

    /// Returns the calls for the same payment or message that their clients have given up in the seconds before a call.
    func leftAttempts(before call: History.Call, within seconds: Double) -> [History.Call] {
        guard call.request.key != nil else { return [] }
        let start = call.time.lowerBound
        return self.history.calls.filter {
            [.left, .unanswered].contains($0.outcome) && (start - seconds...start).contains($0.time.upperBound)
                && $0.request.path == call.request.path
        }
    }
}
