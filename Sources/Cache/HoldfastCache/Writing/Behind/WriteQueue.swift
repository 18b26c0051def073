// SPDX-License-Identifier: Apache-2.0

import HeapModule
import HoldfastCore

/// The state of write-behind: changes that wait, that are being written, and that have failed permanently.
///
/// Invariants: The last change of a key wins. Two changes of one key are never written at the same time. A change stays
/// in the queue or among the dead letters until it is written or replaced by a later one.
///
/// Only a success tells a refused change from an outage. So the changes wait in lanes that share no call and pause
/// separately, and a call that fails as a whole is halved until its changes are written or have failed alone.
struct WriteQueue<Key: Hashable & Sendable, Value: Sendable>: Sendable {
    typealias Change = CacheChange<Key, Value>
    typealias Letter = DeadLetter<Key, Value>

    /// Why a change was not written.
    struct Failure: Sendable {
        let error: any Error
        /// Whether another attempt would fail too.
        var isPermanent = false
    }

    /// The result of a call of the writer.
    enum Outcome: Sendable {
        case written
        /// Some changes were not written; all others were.
        case partial([Key: Failure])
        /// No change counts as written.
        case failed(Failure)
        /// The service stopped during the call.
        ///
        /// The result is unknown, and the attempt does not count.
        case interrupted

        /// Whether the change of a key of the call was written.
        func hasWritten(_ key: Key) -> Bool {
            switch self {
            case .written: true
            case .partial(let failures): failures[key] == nil
            case .failed, .interrupted: false
            }
        }

        /// Whether changes have failed, and another attempt would fail for each of them.
        var isPermanent: Bool {
            switch self {
            case .written, .interrupted: false
            case .failed(let failure): failure.isPermanent
            case .partial(let failures): failures.values.allSatisfy(\.isPermanent)
            }
        }

        /// The error of the change of a key of the call.
        func error(of key: Key) -> (any Error)? {
            if case .partial(let failures) = self { failures[key]?.error } else { self.error }
        }

        /// The error of a change that was not written.
        var error: (any Error)? {
            switch self {
            case .written, .interrupted: nil
            case .failed(let failure): failure.error
            case .partial(let failures): failures.values.first?.error
            }
        }
    }

    /// What happened to the changes of a call.
    struct Verdict: Sendable {
        var written: [Change] = []
        /// The new dead letters.
        var parked: [Letter] = []
        /// Whether a change is retried because the number of dead letters is at its limit.
        var isDeadLetterQueueFull = false
    }

    /// A change that is not written yet.
    private struct Pending: Sendable {
        var action: CacheAction<Value>
        var version: UInt64
        var offeredAt: Int64
        var attempts = 0
        /// The failed attempts that count against the change, because the source took others meanwhile.
        var strikes = 0
        /// The number of calls with a written change when the last attempt failed; `nil` before that.
        var successesAtFailure: UInt64?
        /// The most changes in its next call.
        var largestBatch: Int
        var lane = WriteLane.Kind.new
        var pauses: RetrySchedule
        /// The ticket of its position; `nil` while it waits for a change that is being written.
        var ticket: UInt64?
        /// Whether it is in a lane of retries, because its own pause has ended.
        var isRetryDue = false
    }

    /// The changes of a key: one that waits, one that is being written, or both.
    private struct Item: Sendable {
        var waiting: Pending?
        var inFlight: Pending?
    }

    let options: WriteBehindOptions
    /// Counts since the start.
    private(set) var counts = WriteCounts()
    /// The dead letters.
    private(set) var letters: [Key: Letter] = [:]
    /// Whether changes are written without waiting for more.
    var isDraining = false
    private var items: [Key: Item] = [:]
    private var lanes = WriteLane.Kind.allCases.map { _ in WriteLane() }
    /// Changes that failed, by the end of their own pause.
    private var paused = Heap<WriteLane.Position>()
    /// The key of each ticket; a position without one is void.
    private var holders: [UInt64: Key] = [:]
    private var nextTicket: UInt64 = 0
    /// The number of calls that have written a change.
    private var successes: UInt64 = 0
    private var hasLastCallFailed = false
    /// Whether a retry finds out if the source works again, for which one call at a time is enough.
    private var isTryingSource = false

    /// Creates an empty queue.
    init(_ options: WriteBehindOptions) { self.options = options }

    private subscript(lane: WriteLane.Kind) -> WriteLane {
        get { self.lanes[lane.rawValue] }
        _modify { yield &self.lanes[lane.rawValue] }
    }

    /// The number of keys with changes, without dead letters.
    var count: Int { self.items.count }

    /// Whether a change waits for another attempt.
    var isRetrying: Bool { !self.paused.isEmpty || self.lanes.dropFirst().contains { !$0.positions.isEmpty } }

    /// Whether there is room for a change of a key.
    func hasRoom(for key: Key, besides reserved: Int) -> Bool {
        self.items[key] != nil || self.items.count + reserved < self.options.capacity
    }

    /// The queued change of a key; `nil` if there is none.
    func pending(_ key: Key) -> CacheAction<Value>? {
        guard let item = self.items[key] else { return nil }
        return (item.waiting ?? item.inFlight)?.action
    }

    // MARK: - Coming in

    /// Adds a change.
    ///
    /// Replaces an earlier one of the key that is not being written.
    ///
    /// - Parameters:
    ///   - action: The new state of the key.
    ///   - key: The key.
    ///   - version: The version, higher than that of all earlier changes of the key.
    ///   - now: The current time.
    mutating func offer(_ action: CacheAction<Value>, for key: Key, version: UInt64, now: Int64) {
        if self.letters.removeValue(forKey: key) != nil { self.counts.coalesced &+= 1 }
        guard var item = self.items[key] else {
            self.insert(action, for: key, version: version, now: now)
            return
        }
        guard var waiting = item.waiting else {
            item.waiting = self.pending(action, version: version, now: now)
            self.items[key] = item
            return
        }
        self.counts.coalesced &+= 1
        waiting.action = action
        waiting.version = version
        waiting.attempts = 0
        waiting.strikes = 0
        // The change keeps its pause and the size of its batch, because the source has just rejected this key.
        if waiting.lane != .new, waiting.lane != .replacing {
            waiting.lane = .replacing
            if waiting.isRetryDue {
                return self.goOn(key, pending: waiting, at: now)
            }
        }
        item.waiting = waiting
        self.items[key] = item
    }

    /// Adds a change from the journal.
    mutating func restore(_ action: CacheAction<Value>, for key: Key, version: UInt64, isParked: Bool, now: Int64) {
        guard self.items[key] == nil, self.letters[key] == nil else {
            // Two strings in the journal decode to the same key. The later one wins.
            return self.offer(action, for: key, version: version, now: now)
        }
        if isParked, self.letters.count < self.options.maximumDeadLetters {
            self.letters[key] = Letter(change: Change(key: key, action: action, version: version), error: nil)
        } else {
            self.insert(action, for: key, version: version, now: now)
        }
    }

    private mutating func insert(_ action: CacheAction<Value>, for key: Key, version: UInt64, now: Int64) {
        self.goOnAsNew(key, pending: self.pending(action, version: version, now: now))
    }

    private func pending(_ action: CacheAction<Value>, version: UInt64, now: Int64) -> Pending {
        let pauses = RetrySchedule(base: self.options.shortestPause, cap: self.options.longestPause)
        return Pending(
            action: action,
            version: version,
            offeredAt: now,
            largestBatch: self.options.maximumBatch,
            pauses: pauses
        )
    }

    /// Makes the waiting change of a key due, without waiting for more.
    mutating func hurry(_ key: Key) {
        guard var waiting = self.items[key]?.waiting, waiting.lane == .new, waiting.offeredAt > Self.longAgo else {
            return
        }
        waiting.offeredAt = Self.longAgo
        if self.items[key]?.inFlight == nil {
            self.goOnAsNew(key, pending: waiting)
        } else {
            self.items[key]?.waiting = waiting
        }
    }

    private static var longAgo: Int64 { .min / 2 }

    /// Takes back the change of a key that is not being written, or its dead letter.
    mutating func withdraw(_ key: Key) {
        self.letters[key] = nil
        if let ticket = self.items[key]?.waiting.take()?.ticket { self.holders[ticket] = nil }
        if self.items[key]?.inFlight == nil { self.items[key] = nil }
    }

    /// Counts a change that a later one has replaced before it came to the queue.
    mutating func countMergedChange() { self.counts.coalesced &+= 1 }

    // MARK: - Going out

    /// When to call ``nextBatch(now:)`` again; `nil` when nothing waits.
    var nextCheck: Int64? {
        (WriteLane.Kind.allCases.compactMap(self.dueTime) + [self.paused.min?.rank].compactMap(\.self)).min()
    }

    /// When a lane may have its next call; `nil` if it is empty, or waits for the result of a call.
    private func dueTime(of kind: WriteLane.Kind) -> Int64? {
        let lane = self[kind]
        guard let first = lane.positions.min else { return nil }
        guard kind == .new else { return self.isTryingSource ? nil : lane.pausedUntil }
        // Otherwise refused changes would keep good ones behind them from their first attempt.
        guard lane.positions.count < self.options.maximumBatch else { return .min }
        return self.isDraining ? lane.pausedUntil : max(first.rank, lane.pausedUntil)
    }

    /// Takes the changes to write now.
    ///
    /// - Parameter now: The current time.
    /// - Returns: Changes of different keys; empty when none is due.
    mutating func nextBatch(now: Int64) -> [Change] {
        self.endPauses(at: now)
        let due = WriteLane.Kind.allCases.filter { self.dueTime(of: $0) ?? .max <= now }
        // After a success the retries have their turn, or a busy queue would never reach them.
        guard let lane = due.first(where: { self.hasLastCallFailed || $0 != .new }) ?? due.first else { return [] }
        if lane != .new { self.isTryingSource = self.hasLastCallFailed }
        return self.takeBatch(from: lane)
    }

    /// Moves the changes whose own pause has ended to their lanes.
    private mutating func endPauses(at now: Int64) {
        while let position = self.paused.min, position.rank <= now {
            self.paused.removeMin()
            guard let key = self.holders[position.ticket], let pending = self.items[key]?.waiting else { continue }
            let rank = pending.lane == .split ? pending.largestBatch : pending.strikes
            self[pending.lane].positions.insert(WriteLane.Position(rank: Int64(rank), ticket: position.ticket))
            self.items[key]?.waiting?.isRetryDue = true
        }
        for lane in WriteLane.Kind.allCases { _ = self.first(in: lane) }
    }

    /// Returns the first change of a lane, and drops the void positions before it.
    private mutating func first(in lane: WriteLane.Kind) -> (key: Key, pending: Pending)? {
        while let position = self[lane].positions.min {
            if let key = self.holders[position.ticket], let pending = self.items[key]?.waiting { return (key, pending) }
            self[lane].positions.removeMin()
        }
        return nil
    }

    private mutating func takeBatch(from lane: WriteLane.Kind) -> [Change] {
        var batch: [Change] = []
        var size: Int?
        while var next = self.first(in: lane) {
            // The last attempt is made alone, so that it does not fail because of another change.
            let ownSize = self.isLast(next.pending.strikes + 1) ? 1 : next.pending.largestBatch
            guard ownSize == size ?? ownSize, batch.count < ownSize else { break }
            size = ownSize
            self.holders[self[lane].positions.removeMin().ticket] = nil
            if next.pending.attempts > 0 { self.counts.retries &+= 1 }
            next.pending.attempts += 1
            self.items[next.key] = Item(waiting: nil, inFlight: next.pending)
            batch.append(
                Change(
                    key: next.key,
                    action: next.pending.action,
                    version: next.pending.version,
                    attempt: next.pending.attempts
                )
            )
        }
        return batch
    }

    private func isLast(_ strike: Int) -> Bool { self.options.maximumAttempts.map { strike >= $0 } ?? false }

    /// Records the result of a call of the writer.
    ///
    /// - Parameters:
    ///   - batch: The changes, from ``nextBatch(now:)``.
    ///   - outcome: The result.
    ///   - now: The current time.
    ///   - generator: The source of jitter.
    /// - Returns: What happened to the changes.
    mutating func finish(
        _ batch: [Change],
        outcome: Outcome,
        now: Int64,
        using generator: inout some RandomNumberGenerator
    ) -> Verdict {
        var verdict = Verdict()
        let hasWritten = batch.contains { outcome.hasWritten($0.key) }
        self.pace(after: batch, outcome: outcome, now: now, using: &generator)
        for change in batch {
            guard let item = self.items[change.key], let pending = item.inFlight else { continue }
            var failure: Failure?
            var isItsOwn = batch.count == 1
            switch outcome {
            case .written: break
            case .partial(let failures):
                failure = failures[change.key]
                isItsOwn = true
            case .failed(let all): failure = all
            case .interrupted:
                self.putBack(change.key, item: item, pending: pending)
                continue
            }
            guard let failure else {
                verdict.written.append(change)
                self.counts.written &+= 1
                self.items[change.key] = nil
                if let next = item.waiting { self.goOnAsNew(change.key, pending: next) }
                continue
            }
            self.counts.failures &+= 1
            var retry = pending
            retry.lane = isItsOwn ? .refused : .split
            if case .failed = outcome { retry.largestBatch = (batch.count + 1) / 2 }
            let pause = isItsOwn ? now.after(retry.pauses.next(using: &generator)) : now
            if var next = item.waiting {
                // A later change has replaced this one.
                self.counts.coalesced &+= 1
                next.lane = .replacing
                next.largestBatch = retry.largestBatch
                self.goOn(change.key, pending: next, at: pause)
                continue
            }
            // While no change is written, the source may be down, and that is waited out.
            let isStrike = hasWritten || self.successes > pending.successesAtFailure ?? .max
            if isStrike { retry.strikes += 1 }
            retry.successesAtFailure = self.successes
            let isOver = failure.isPermanent || isStrike && self.isLast(retry.strikes)
            if isOver, isItsOwn {
                guard self.letters.count >= self.options.maximumDeadLetters else {
                    let letter = Letter(change: change, error: failure.error)
                    self.letters[change.key] = letter
                    self.items[change.key] = nil
                    self.counts.parked &+= 1
                    verdict.parked.append(letter)
                    continue
                }
                verdict.isDeadLetterQueueFull = true
                self.goOn(change.key, pending: retry, at: now.after(self.options.longestPause))
                continue
            }
            self.goOn(change.key, pending: retry, at: pause)
        }
        return verdict
    }

    /// Decides on the pause before the next calls.
    private mutating func pace(
        after batch: [Change],
        outcome: Outcome,
        now: Int64,
        using generator: inout some RandomNumberGenerator
    ) {
        guard let first = batch.first, let lane = self.items[first.key]?.inFlight?.lane else { return }
        if lane != .new { self.isTryingSource = false }
        if case .interrupted = outcome { return }
        self.hasLastCallFailed = !batch.contains { outcome.hasWritten($0.key) }
        guard self.hasLastCallFailed else {
            self.successes += 1
            for lane in WriteLane.Kind.allCases { self[lane].resume() }
            return
        }
        // A source that refuses a change for good is not down.
        guard !outcome.isPermanent else { return }
        guard lane != .new || batch.count < self.options.maximumBatch else { return }
        // One refused change fails a retry for each halving of its batch, so that many are no sign of an outage.
        let halvings = Int.bitWidth - self.options.maximumBatch.leadingZeroBitCount
        let toleratedCalls = lane == .split ? halvings : 0
        self[lane].backOff(afterMoreThan: toleratedCalls, now: now, options: self.options, using: &generator)
    }

    /// Puts a change into the queue, with the time of its next attempt; it or its predecessor has failed.
    private mutating func goOn(_ key: Key, pending: Pending, at due: Int64) {
        let position = self.position(for: key, pending: pending, at: due)
        self.paused.insert(position)
    }

    private mutating func goOnAsNew(_ key: Key, pending: Pending) {
        var pending = pending
        pending.lane = .new
        let position = self.position(for: key, pending: pending, at: pending.offeredAt.after(self.options.maximumDelay))
        self[.new].positions.insert(position)
    }

    /// Makes a change the one that waits for its key, and gives it a ticket.
    private mutating func position(for key: Key, pending: Pending, at due: Int64) -> WriteLane.Position {
        if let former = pending.ticket { self.holders[former] = nil }
        self.nextTicket += 1
        var pending = pending
        pending.ticket = self.nextTicket
        pending.isRetryDue = false
        self.items[key] = Item(waiting: pending)
        self.holders[self.nextTicket] = key
        return WriteLane.Position(rank: due, ticket: self.nextTicket)
    }

    private mutating func putBack(_ key: Key, item: Item, pending: Pending) {
        var pending = item.waiting ?? pending
        if item.waiting == nil { pending.attempts -= 1 } else { self.counts.coalesced &+= 1 }
        self.goOnAsNew(key, pending: pending)
    }

    // MARK: - Dead letters

    /// Puts dead letters back into the queue, as if they were new.
    ///
    /// - Parameters:
    ///   - keys: The keys.
    ///   - now: The current time.
    /// - Returns: The number of dead letters.
    mutating func revive(_ keys: [Key], now: Int64) -> Int {
        var count = 0
        for key in keys {
            guard let letter = self.letters.removeValue(forKey: key) else { continue }
            self.insert(letter.change.action, for: key, version: letter.change.version, now: now)
            count += 1
        }
        return count
    }

    /// Deletes dead letters.
    ///
    /// - Parameter keys: The keys.
    /// - Returns: The versions of the deleted ones.
    mutating func discard(_ keys: [Key]) -> [UInt64] {
        keys.compactMap { self.letters.removeValue(forKey: $0)?.change.version }
    }
}

/// Counts of changes.
struct WriteCounts: Sendable, Hashable {
    var written: UInt64 = 0
    /// Failed attempts, counted for each change.
    var failures: UInt64 = 0
    var retries: UInt64 = 0
    var coalesced: UInt64 = 0
    var parked: UInt64 = 0
}
