// SPDX-License-Identifier: Apache-2.0

import ShopAPI

/// The longest times that operations can need while each round trip to the store takes ``Pressure/addedLatency``.
///
/// Each number counts calls that the code makes one after the other. Change a number only when those calls change.
struct SlowStore {
    /// The request, the fencing token that Redlock writes back, and the release.
    private static let callsOfLock = 3
    /// A read of the entry and one of its tags, the claim, and the write; first by another process that then gives up.
    private static let callsOfMiss = 2 * 4
    /// The cache of the sales is guarded by a lock, which takes two calls and a second read with its tags.
    ///
    /// The sales change faster than they are loaded, so two loads of other processes can be in vain; see `WaitHistory`.
    private static let callsOfMissUnderLock = 3 * 7
    /// A read, a write and a checkpoint, for a session; the record of a payment takes twice as many.
    private static let callsOfRecord = 3
    /// The invalidation and the message, each behind that of the previous change.
    private static let callsOfChange = 2 * 2
    /// PostgreSQL also reads the feed, reads before each of the two invalidations, and reads the message.
    private static let callsOfChangeOnPostgres = callsOfChange + 4
    /// A call waits for the batch in flight. Then ten kinds of batches take turns on the two connections of the caches.
    private static let roundTripsOfCallOnPostgres = 1 + 10 / 2

    let isPostgres: Bool

    /// The seconds that the store adds to the delay of a change.
    var timeOfChange: Double {
        self.time(ofCalls: self.isPostgres ? Self.callsOfChangeOnPostgres : Self.callsOfChange)
    }

    /// The seconds of a payment, which takes a lock for its key and one for its account; a message needs less.
    var timeOfBooking: Double { self.time(ofCalls: 2 * Self.callsOfLock + 2 * Self.callsOfRecord) }

    /// Returns whether a load can reach its timeout; the miss of a page contains a miss for each of its rows.
    func letsLoadTimeOut(at path: String) -> Bool {
        let misses = path.hasPrefix("/pages") ? 1 + Shop.tablesOfPage.count : 1
        let calls = path == "/sales" ? Self.callsOfMissUnderLock : Self.callsOfMiss
        return self.time(ofCalls: misses * calls) >= Shop.loadTimeout
    }

    /// Returns whether a payment can wait too long for an account that a number of payments want at the same time.
    func letsAccountTimeOut(payments: Int) -> Bool {
        Double(payments) * (self.time(ofCalls: Self.callsOfLock) + Shop.timeOfProvider) >= Shop.accountTimeout
    }

    private func time(ofCalls count: Int) -> Double {
        Double(count * (self.isPostgres ? Self.roundTripsOfCallOnPostgres : 1)) * Pressure.addedLatency
    }
}

/// What a slow store excuses.
extension Judge {
    var slowStore: SlowStore { SlowStore(isPostgres: self.history.isOnPostgres) }

    private var slowEpisodes: [History.Episode] { self.history.episodes.filter { $0.pressures.contains(.latency) } }

    func isStoreSlow(at time: Double) -> Bool { self.slowEpisodes.contains { $0.time.contains(time) } }

    /// Returns the sentence that allows a change to be late by some seconds.
    func limit(ofStaleness seconds: Double, at time: Double) -> Manual? {
        self.isStoreSlow(at: time) && seconds <= Self.delay + self.slowStore.timeOfChange ? .slowChanges : nil
    }

    /// Returns the ids of the failed calls that their round trips explain, unless over a fifth of all calls have failed.
    func timeoutsOfSlowStore() -> Set<Int> {
        let timeouts = self.slowEpisodes.flatMap { episode in
            let calls = self.history.calls.filter { $0.time.overlaps(episode.time) && !$0.request.mayFail }
            let failed = calls.filter(\.hasFailed)
            return failed.count * 5 <= calls.count ? failed.filter { self.roundTripsExplain($0, among: calls) } : []
        }
        return Set(timeouts.map(\.id))
    }

    private func roundTripsExplain(_ call: History.Call, among calls: [History.Call]) -> Bool {
        let request = call.request
        if request.method == "GET" {
            return self.slowStore.letsLoadTimeOut(at: request.path)
                && calls.contains { Self.mayHaveStartedLoad($0, thatTimedOutFor: call) }
        }
        guard request.key != nil else { return false }
        guard case .failed(let status, _, _) = call.outcome else {
            return call.time.length.rounded() >= Fleet.patience && self.slowStore.timeOfBooking >= Fleet.patience
        }
        // An attempt that its client has left can still run, and turn the next one away.
        let timeOfAttempt = min(Self.timeToReact + self.slowStore.timeOfBooking, Shop.lease)
        let left = self.leftAttempts(before: call, within: timeOfAttempt)
        if status == 409, !left.isEmpty { return true }
        // While the store has not answered that attempt's request for the lock, its replica cannot tell a busy key from an outage.
        if status == 503, left.contains(where: { $0.replica == call.replica }) { return true }
        guard let account = request.account, call.time.length >= Shop.accountTimeout else { return false }
        let payments = calls.count { $0.request.account == account && $0.time.overlaps(call.time) }
        return self.slowStore.letsAccountTimeOut(payments: payments)
    }

    /// A read that joins the load of an earlier read shares its timeout.
    private static func mayHaveStartedLoad(_ first: History.Call, thatTimedOutFor call: History.Call) -> Bool {
        let age = call.time.upperBound - first.time.lowerBound
        guard age >= Shop.loadTimeout, age <= max(Fleet.patience, call.time.length) else { return false }
        return first.request.path == call.request.path || first.request.rows.contains(where: call.request.rows.contains)
    }
}
