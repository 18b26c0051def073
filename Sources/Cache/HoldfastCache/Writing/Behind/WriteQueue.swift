// SPDX-License-Identifier: Apache-2.0

import HeapModule
import HoldfastCore

/// The state of write-behind: changes that wait, that are being written, and that have failed permanently.
///
/// Invariants: The last change of a key wins. Two changes of one key are never written at the same time. A change stays
/// in the queue or among the dead letters until it is written or replaced by a later one.
///
/// Only a success tells a refused change from an outage. So new changes and retries share no call and pause separately,
/// and after a failed call the changes with the fewest attempts go first.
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
        /// Whether the next attempt writes the change alone.
        var isAlone = false
        var isRetry = false
        var pauses: RetrySchedule
        /// The ticket of its position among the retries, if earlier attempts have put it behind others.
        var ticketOfRetry: UInt64?
    }

    /// The changes of a key: one that waits, one that is being written, or both.
    private struct Item: Sendable {
        var waiting: Pending?
        var inFlight: Pending?
    }

    /// A position in a queue; among equal ranks, the earlier ticket goes first.
    private struct QueuePosition: Sendable, Comparable {
        let rank: Int64
        let ticket: UInt64

        static func < (left: QueuePosition, right: QueuePosition) -> Bool {
            (left.rank, left.ticket) < (right.rank, right.ticket)
        }
    }

    /// The pause after calls that have written nothing, because the source may be down.
    ///
    /// It grows by half with each call. A `RetrySchedule` can stay short for many calls, and so would not bound their rate.
    private struct BackOff: Sendable {
        private var pause = Duration.zero
        private(set) var until = Int64.min

        mutating func extend(
            from now: Int64,
            options: WriteBehindOptions,
            using generator: inout some RandomNumberGenerator
        ) {
            self.pause = min(max(self.pause, options.shortestPause) * 1.5, options.longestPause)
            let pause = max(self.pause * Double.random(in: 0.75...1, using: &generator), options.shortestPause)
            self.until = max(self.until, now.after(pause))
        }
    }

    let options: WriteBehindOptions
    /// Counts since the start.
    private(set) var counts = WriteCounts()
    /// The dead letters.
    private(set) var letters: [Key: Letter] = [:]
    /// Whether changes are written without waiting for more.
    var isDraining = false
    private var items: [Key: Item] = [:]
    /// New changes, by the time at which they are written without waiting for more.
    private var fresh = Heap<QueuePosition>()
    /// Changes that failed, by the end of their own pause.
    private var paused = Heap<QueuePosition>()
    /// Those whose pause has ended, by the number of their attempts.
    private var retries = Heap<QueuePosition>()
    /// The key of each ticket; a position without one is void.
    private var holders: [UInt64: Key] = [:]
    private var nextTicket: UInt64 = 0
    /// The number of calls that have written a change.
    private var successes: UInt64 = 0
    private var hasLastCallFailed = false
    /// Whether a retry finds out if the source works again, for which one call at a time is enough.
    private var isTryingSource = false
    /// The maximum number of retries in the next call.
    private var share: Int
    private var backOffOfFresh = BackOff()
    private var backOffOfRetries = BackOff()

    /// Creates an empty queue.
    init(_ options: WriteBehindOptions) {
        self.options = options
        self.share = options.maximumBatch
    }

    /// The number of keys with changes, without dead letters.
    var count: Int { self.items.count }

    /// Whether a change waits for another attempt.
    var isRetrying: Bool { !self.paused.isEmpty || !self.retries.isEmpty }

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
        waiting.isAlone = false
        // The change keeps its pause, because the source has just rejected this key, but not its rank among the retries.
        if let ticket = waiting.ticketOfRetry.take() {
            self.holders[ticket] = nil
            return self.goOn(key, pending: waiting, at: now, now: now)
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
        self.goOn(key, pending: self.pending(action, version: version, now: now), at: nil, now: now)
    }

    private func pending(_ action: CacheAction<Value>, version: UInt64, now: Int64) -> Pending {
        let pauses = RetrySchedule(base: self.options.shortestPause, cap: self.options.longestPause)
        return Pending(action: action, version: version, offeredAt: now, pauses: pauses)
    }

    // MARK: - Going out

    /// When to call ``nextBatch(now:)`` again; `nil` when nothing waits.
    var nextCheck: Int64? {
        let fresh = self.isFull ? .min : self.fresh.min?.rank
        var retry = self.retries.isEmpty ? self.paused.min?.rank : .min
        if self.isTryingSource { retry = nil }
        let times = [
            fresh.map { max($0, self.backOffOfFresh.until) }, retry.map { max($0, self.backOffOfRetries.until) },
        ]
        return times.compactMap(\.self).min()
    }

    /// Whether new changes need not wait for more.
    private var isFull: Bool {
        !self.fresh.isEmpty && (self.isDraining || self.fresh.count >= self.options.maximumBatch)
    }

    /// Takes the changes to write now.
    ///
    /// - Parameter now: The current time.
    /// - Returns: Changes of different keys; empty when none is due.
    mutating func nextBatch(now: Int64) -> [Change] {
        self.endPauses(at: now)
        let isFreshDue = self.isFull || self.fresh.min.map { $0.rank <= now } ?? false
        let mayTakeFresh = isFreshDue && now >= self.backOffOfFresh.until
        let mayRetry = !self.retries.isEmpty && !self.isTryingSource && now >= self.backOffOfRetries.until
        // After a success the retries have their turn, or a busy queue would never reach them.
        if mayRetry, !(mayTakeFresh && self.hasLastCallFailed) { return self.takeRetries() }
        var batch: [Change] = []
        while mayTakeFresh, batch.count < self.options.maximumBatch, let position = self.fresh.min,
            self.take(position, into: &batch)
        {
            self.fresh.removeMin()
        }
        return batch
    }

    /// Moves the changes whose own pause has ended to the retries.
    private mutating func endPauses(at now: Int64) {
        while let position = self.paused.min, position.rank <= now {
            self.paused.removeMin()
            guard let key = self.holders[position.ticket], let attempts = self.items[key]?.waiting?.attempts else {
                continue
            }
            self.retries.insert(QueuePosition(rank: Int64(attempts), ticket: position.ticket))
            if attempts > 0 { self.items[key]?.waiting?.ticketOfRetry = position.ticket }
        }
        self.dropVoidRetries()
    }

    private mutating func dropVoidRetries() {
        while let position = self.retries.min, self.holders[position.ticket] == nil { self.retries.removeMin() }
    }

    /// Takes retries with the same number of attempts, so that a change does not fail because of one that always has.
    private mutating func takeRetries() -> [Change] {
        let attempts = self.retries.min?.rank
        var batch: [Change] = []
        while batch.count < self.share, let position = self.retries.min, position.rank == attempts,
            self.take(position, into: &batch)
        {
            self.retries.removeMin()
        }
        self.dropVoidRetries()
        self.isTryingSource = self.hasLastCallFailed
        return batch
    }

    /// Adds the change at a position to a batch, and returns `false` if it has to wait for the next one.
    private mutating func take(_ position: QueuePosition, into batch: inout [Change]) -> Bool {
        guard let key = self.holders[position.ticket], var pending = self.items[key]?.waiting else { return true }
        if let first = batch.first.flatMap({ self.items[$0.key]?.inFlight }),
            self.isAlone(first) || self.isAlone(pending)
        {
            return false
        }
        self.holders[position.ticket] = nil
        if pending.attempts > 0 { self.counts.retries &+= 1 }
        pending.attempts += 1
        pending.ticketOfRetry = nil
        self.items[key] = Item(waiting: nil, inFlight: pending)
        batch.append(Change(key: key, action: pending.action, version: pending.version, attempt: pending.attempts))
        return true
    }

    private func isAlone(_ pending: Pending) -> Bool { pending.isAlone || self.isLast(pending.strikes + 1) }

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
                self.putBack(change.key, item: item, pending: pending, now: now)
                continue
            }
            guard let failure else {
                verdict.written.append(change)
                self.counts.written &+= 1
                self.items[change.key] = nil
                if let next = item.waiting { self.goOn(change.key, pending: next, at: nil, now: now) }
                continue
            }
            self.counts.failures &+= 1
            var pauses = pending.pauses
            let pause = isItsOwn ? now.after(pauses.next(using: &generator)) : now
            if let next = item.waiting {
                // A later change has replaced this one.
                self.counts.coalesced &+= 1
                self.goOn(change.key, pending: next, at: pause, now: now)
                continue
            }
            var retry = pending
            retry.pauses = pauses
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
                self.goOn(change.key, pending: retry, at: now.after(self.options.longestPause), now: now)
                continue
            }
            if isOver { retry.isAlone = true }
            self.goOn(change.key, pending: retry, at: pause, now: now)
        }
        return verdict
    }

    /// Decides on the size of the next retries, and on the pause before the next calls.
    private mutating func pace(
        after batch: [Change],
        outcome: Outcome,
        now: Int64,
        using generator: inout some RandomNumberGenerator
    ) {
        guard let first = batch.first, let isRetry = self.items[first.key]?.inFlight?.isRetry else { return }
        if isRetry { self.isTryingSource = false }
        if case .interrupted = outcome { return }
        self.hasLastCallFailed = !batch.contains { outcome.hasWritten($0.key) }
        guard self.hasLastCallFailed else {
            self.successes += 1
            if isRetry { self.share = min(self.options.maximumBatch, self.share * 2) }
            self.backOffOfFresh = BackOff()
            self.backOffOfRetries = BackOff()
            return
        }
        if case .failed = outcome { self.share = max(1, batch.count / 2) }
        // A source that refuses a change for good is not down.
        guard !outcome.isPermanent else { return }
        if isRetry || self.backOffOfRetries.until <= now {
            self.backOffOfRetries.extend(from: now, options: self.options, using: &generator)
        }
        if !isRetry { self.backOffOfFresh.extend(from: now, options: self.options, using: &generator) }
    }

    /// Puts a change into the queue, with the time of its next attempt if it or its predecessor has failed.
    private mutating func goOn(_ key: Key, pending: Pending, at retry: Int64?, now: Int64) {
        var pending = pending
        pending.isRetry = retry != nil
        self.items[key] = Item(waiting: pending)
        let due = retry ?? pending.offeredAt.after(self.options.maximumDelay)
        let position = QueuePosition(rank: due, ticket: self.nextTicket)
        self.holders[self.nextTicket] = key
        self.nextTicket += 1
        if pending.isRetry { self.paused.insert(position) } else { self.fresh.insert(position) }
    }

    private mutating func putBack(_ key: Key, item: Item, pending: Pending, now: Int64) {
        var pending = item.waiting ?? pending
        if item.waiting == nil { pending.attempts -= 1 } else { self.counts.coalesced &+= 1 }
        self.goOn(key, pending: pending, at: nil, now: now)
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
