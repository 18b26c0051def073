// SPDX-License-Identifier: Apache-2.0

import ShopAPI

extension Judge {
    /// A reason to load a row again, which is used up by those loads.
    private struct Reason {
        /// When it can void an entry.
        let time: ClosedRange<Double>
        var loads: Int
        /// The sentence that allows them, unless the reason is a change of the row.
        let allowedBy: Manual?
    }

    /// The seconds from a load until its row is stale; see ``Manual/jitter``.
    ///
    /// The TTL may count from the moment before the query was sent.
    private static let shortestLife = 0.9 * Shop.timeToLive - 1

    /// A row is loaded again only after its TTL, after a change of it, or as the manual allows.
    func shieldsSource() -> [Finding] {
        var loads: [History.RowID: [History.Load]] = [:]
        for load in self.history.loads {
            for row in load.rows { loads[row, default: []].append(load) }
        }
        var cancellations: [History.RowID: [Reason]] = [:]
        let timeouts = self.timeoutsOfSlowStore()
        for call in self.history.calls where [.left, .unanswered].contains(call.outcome) || timeouts.contains(call.id) {
            // The query of a load that was cancelled can reach the database after that of the next load.
            let reason = Reason(time: call.time.extended(by: Self.timeToReact), loads: 1, allowedBy: .cancelledLoad)
            for row in call.request.rows { cancellations[row, default: []].append(reason) }
        }
        return loads.flatMap { row, loads in
            let incidents = self.history.incidents.flatMap { Self.reasons(in: $0, for: row.table) }
            return self.needlessLoads(
                of: row,
                in: loads,
                despite: self.changes(of: row) + (cancellations[row] ?? []) + incidents
                    + self.slowRefreshes(of: row, among: loads) + self.gapsOfSlowFeed(for: row.table)
            )
        }
    }

    /// A slow store can let the refresh of a stale row time out, which no client sees.
    private func slowRefreshes(of row: History.RowID, among loads: [History.Load]) -> [Reason] {
        guard self.slowStore.letsLoadTimeOut(at: Shop.tablesOfPage.contains(row.table) ? "/pages" : "/rows") else {
            return []
        }
        return zip(loads, loads.dropFirst()).compactMap { before, refresh in
            let time = refresh.time...refresh.time
            let isStale = (Self.shortestLife..<Shop.timeToLive + Shop.staleTime).contains(refresh.time - before.time)
            guard isStale, self.isStoreSlow(at: refresh.time) else { return nil }
            return Reason(time: time, loads: 1, allowedBy: .slowCalls)
        }
    }

    /// A slow store can keep the readers of the feed from storing their position, until its changes have been swept.
    private func gapsOfSlowFeed(for table: Shop.Table) -> [Reason] {
        let delay = self.slowStore.timeOfChange
        return self.history.gapsOfFeed.compactMap { gap in
            guard table.isWatched, self.isStoreSlow(at: gap) || self.isStoreSlow(at: gap - delay) else { return nil }
            return Reason(time: gap...gap + Self.delay + delay, loads: 1, allowedBy: .loadsAfterGap)
        }
    }

    /// Each replica's feed invalidates a changed row, at its own time, and a load that is in flight then is not stored.
    private func changes(of row: History.RowID) -> [Reason] {
        (self.history.changes[row] ?? []).map { change in
            let commit = change.acknowledged ?? change.sent + Fleet.patience
            let end = commit + Self.delay + (self.isStoreSlow(at: commit) ? self.slowStore.timeOfChange : 0)
            return Reason(time: change.sent...end, loads: Fleet.size, allowedBy: nil)
        }
    }

    private static func reasons(in incident: History.Incident, for table: Shop.Table) -> [Reason] {
        let time = incident.time.extended(by: Self.timeToRecover)
        func loads(_ count: Int, allowedBy limit: Manual) -> Reason {
            Reason(time: time, loads: count, allowedBy: limit)
        }
        let gap = loads(table.isWatched ? Fleet.size : 0, allowedBy: .loadsAfterGap)
        return switch incident.kind {
        case .bulkImport: []
        case .start: [gap]
        case .kill: [gap, loads(1, allowedBy: .loadLease)]
        case .store(let restartsSource):
            [gap, loads(Fleet.size, allowedBy: .loadsInOutage), loads(restartsSource ? 1 : 0, allowedBy: .emptiedTier)]
        case .source(let failing):
            [
                loads(
                    failing.contains(table) ? Fleet.size * Int(incident.time.length / 0.1) : 0,
                    allowedBy: .errorBackoff
                )
            ]
        }
    }

    private func needlessLoads(of row: History.RowID, in loads: [History.Load], despite reasons: [Reason]) -> [Finding]
    {
        // Each load uses the reason that ends first, and so leaves to the next load all that it could use.
        var reasons = reasons.sorted { $0.time.upperBound < $1.time.upperBound }
        return zip(loads, loads.dropFirst()).compactMap { before, again in
            guard again.time - before.time < Self.shortestLife else { return nil }
            let time = before.time...again.time
            let events = [before, again].map { Event("\(row) is loaded, in a query for \($0.rows.count)", at: $0.time) }
            if let index = reasons.firstIndex(where: { $0.loads > 0 && $0.time.overlaps(time) }) {
                reasons[index].loads -= 1
                return reasons[index].allowedBy.map { Finding("a row is loaded again", events, allowedBy: $0) }
            }
            if before.rows.contains(where: { $0 != row && self.changes(of: $0).contains { $0.time.overlaps(time) } }) {
                return Finding("a row is loaded again after a change of another row of its batch", events)
            }
            let cache = row.table.isWatched ? "a cache that follows the feed" : "a cache without the feed"
            return Finding("an unchanged row is loaded again within its TTL, in \(cache)", events)
        }
    }
}
