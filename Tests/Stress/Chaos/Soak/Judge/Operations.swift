// SPDX-License-Identifier: Apache-2.0

extension Judge {
    /// Holdfast keeps to its pool, and what is left after the TTLs does not grow with the traffic.
    func bounded() -> [Finding] {
        let poolSize = 4
        let pools = self.history.connections.filter { $0.count > poolSize }.map { seen in
            let isOutage = self.faults(during: seen.time...seen.time, lasting: Self.timeToRecover).contains(
                where: \.concernsStore
            )
            let event = Event("\(seen.process) has \(seen.count) connections", at: seen.time)
            return Finding(
                "a process exceeds its pool",
                [event],
                allowedBy: (isOutage || seen.includesCheck) && seen.count == poolSize + 1 ? .pool : nil
            )
        }
        return pools + zip(self.history.sizes, self.history.sizes.dropFirst()).flatMap(self.growth)
    }

    /// Finds sizes that have grown by more than a quarter and some noise, such as buffers and the spare room of tables.
    private func growth(from before: History.Size, to after: History.Size) -> [Finding] {
        let calm = self.history.calm.time
        func events(_ text: (History.Size) -> String) -> [Event] {
            [
                Event("a tenth of the traffic has left \(text(before))", at: calm.lowerBound),
                Event("all of it has left \(text(after))", at: calm.upperBound + Self.timeToShrink),
            ]
        }
        var findings: [Finding] = []
        let excess = after.store - before.store * 5 / 4 - (64 << 10)
        if excess > 0 {
            let events = events { size in
                let largest = size.partsOfStore.sorted { $0.value > $1.value }.prefix(3)
                return "\(size.store / 1000) kB: "
                    + largest.map { "\($0.value / 1000) in \($0.key)" }.joined(separator: ", ")
            }
            let limit: Manual? = excess <= self.bytesOfKeys(removedDuring: calm) ? .removedKey : nil
            findings.append(Finding("the store grows with the traffic", events, allowedBy: limit))
        }
        if after.replicas > before.replicas * 5 / 4 + Fleet.size * (4 << 20) {
            findings.append(Finding("the replicas grow with the traffic", events { "\($0.replicas / 1000) kB" }))
        }
        return findings
    }

    private func bytesOfKeys(removedDuring time: ClosedRange<Double>) -> Int {
        let bytesOfEntry = 512
        let keys = self.history.changes.values.count { $0.contains { $0.replica != nil && time.contains($0.sent) } }
        return keys * bytesOfEntry
    }

    /// The verdict is not well while calls fail, and is well otherwise; no alert comes before the first trouble.
    func honest() -> [Finding] {
        let windows = self.failingWindows()
        let calm = windows.compactMap { window -> Finding? in
            // The time runs from the failure with which the share is passed.
            let deadline = window.time.lowerBound...window.failed[window.calls / 20].time.upperBound + Self.timeToNotice
            let verdicts = self.history.verdicts.filter { deadline.contains($0.time) }
            guard deadline.upperBound < self.history.time.upperBound, verdicts.allSatisfy({ $0.status == "well" })
            else { return nil }
            let events = [
                Event("\(window.failed.count) of \(window.calls) calls fail in 5 s", at: window.time.lowerBound),
                Event(window.failed[0]),
                Event("all \(verdicts.count) verdicts since then were well", at: deadline.upperBound),
            ]
            return Finding("the verdict is well while calls fail", events)
        }
        return calm + self.falseAlarms(despite: windows.map(\.time)) + self.needlessAlerts() + self.surplusAlerts()
    }

    /// On an orderly day no job repeats its effect, each verdict is well, and no alert is sent.
    func undisturbed() -> [Finding] {
        let repeats = self.history.repeatedRuns.flatMap { job, times in
            times.map {
                Finding("a job has its effect twice", [Event("\(job) runs a second time for this time", at: $0)])
            }
        }
        let alerts = self.history.alerts.map {
            Finding("an orderly day sends an alert", [Event($0.summary, at: $0.time)])
        }
        return repeats + self.alarms(outside: []) + alerts
    }

    /// Finds the alerts that are left when each fault has taken two of those that follow it.
    private func surplusAlerts() -> [Finding] {
        let faults = self.history.incidents.filter(\.isFault).map { $0.time.extended(by: Self.timeOfAlerts) }
        guard self.history.episodes.isEmpty, let start = faults.map(\.lowerBound).min() else { return [] }
        var places = (faults + faults).sorted { $0.upperBound < $1.upperBound }
        return self.history.alerts.filter { $0.time >= start }.sorted { $0.time < $1.time }.compactMap { alert in
            guard let place = places.firstIndex(where: { $0.contains(alert.time) }) else {
                return Finding("a fault sends more than two alerts", [Event(alert.summary, at: alert.time)])
            }
            places.remove(at: place)
            return nil
        }
    }

    private func needlessAlerts() -> [Finding] {
        let troubles = self.history.incidents.filter(\.isFault).map(\.time) + self.history.episodes.map(\.time)
        let endOfCalm = troubles.map(\.lowerBound).min() ?? .infinity
        return self.history.alerts.filter { $0.time < endOfCalm }.map {
            Finding("a calm day sends an alert", [Event($0.summary, at: $0.time)])
        }
    }

    /// Returns the periods of 5 s in which more than a twentieth of the calls failed.
    private func failingWindows() -> [(time: ClosedRange<Double>, calls: Int, failed: [History.Call])] {
        Dictionary(grouping: self.history.calls.filter { $0.outcome != .left }) {
            ($0.time.upperBound / 5).rounded(.down) * 5
        }
        .map { (time: $0.key...$0.key + 5, calls: $0.value.count, failed: $0.value.filter(\.hasFailed)) }
        .filter { $0.calls >= 20 && $0.failed.count * 20 > $0.calls }
    }

    /// Finds the first verdict of each alarm that has no cause, or has outlasted it.
    private func falseAlarms(despite failures: [ClosedRange<Double>]) -> [Finding] {
        let pressure = self.history.episodes.filter { $0.pressures.hasHang || $0.pressures.slowsEverything }.map(\.time)
        let singleFailures = self.history.calls.filter { $0.request.mayFail && $0.hasFailed }.map(\.time)
        let faults = self.history.incidents.filter(\.isFault).map(\.time)
        let causes = [faults, failures, pressure, singleFailures].joined()
        return self.alarms(outside: causes.map { $0.extended(by: Self.timeToBeWell) })
    }

    private func alarms(outside causes: [ClosedRange<Double>]) -> [Finding] {
        // The server has to see each part at work first.
        let verdicts = self.history.verdicts.filter { $0.time > self.history.time.lowerBound + 2 * Self.timeToNotice }
        let isWrong = verdicts.map { verdict in
            verdict.status != "well" && !causes.contains { $0.contains(verdict.time) }
        }
        return verdicts.indices.filter { isWrong[$0] && ($0 == 0 || !isWrong[$0 - 1]) }.map { index in
            let verdict = verdicts[index]
            let event = Event(
                "the verdict is \(verdict.status): \(verdict.problems.joined(separator: "; "))",
                at: verdict.time
            )
            return Finding("the verdict is not well while all works", [event])
        }
    }
}
