// SPDX-License-Identifier: Apache-2.0

import HeapModule
import HoldfastCore

/// The state of write-behind: changes that wait, that are being written, and that have failed permanently.
///
/// Invariants: The last change of a key wins. Two changes of one key are never written at the same time. A change stays
/// in the queue or among the dead letters until it is written or replaced by a later one.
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
        var pauses: RetrySchedule
    }

    /// The changes of a key: one that waits, one that is being written, or both.
    private struct Item: Sendable {
        var waiting: Pending?
        var inFlight: Pending?
    }

    /// A position in a queue.
    private struct QueuePosition: Sendable, Comparable {
        let due: Int64
        let ticket: UInt64

        static func < (left: QueuePosition, right: QueuePosition) -> Bool {
            (left.due, left.ticket) < (right.due, right.ticket)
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
    /// Changes that wait for others, by the time at which they are written anyway.
    private var fresh = Heap<QueuePosition>()
    /// Changes that failed, by the time of their next attempt.
    private var failed = Heap<QueuePosition>()
    private var holders: [UInt64: Key] = [:]
    private var nextTicket: UInt64 = 0
    /// The number of calls that have written a change.
    private var successes: UInt64 = 0
    /// The maximum number of changes in the next call.
    private var share: Int
    /// No change is written before this time, because a whole call has failed.
    private var backOffUntil: Int64 = .min
    private var backOff: RetrySchedule

    /// Creates an empty queue.
    init(_ options: WriteBehindOptions) {
        self.options = options
        self.share = options.maximumBatch
        self.backOff = RetrySchedule(base: options.shortestPause, cap: options.longestPause)
    }

    /// The number of keys with changes, without dead letters.
    var count: Int { self.items.count }

    /// Whether a change waits for another attempt.
    var isRetrying: Bool { !self.failed.isEmpty }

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
        if var waiting = item.waiting {
            self.counts.coalesced &+= 1
            // The change keeps its position and pause, because the source has just rejected this key.
            (waiting.action, waiting.version) = (action, version)
            waiting.attempts = 0
            waiting.strikes = 0
            waiting.isAlone = false
            item.waiting = waiting
        } else {
            item.waiting = self.pending(action, version: version, now: now)
        }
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
        self.items[key] = Item(waiting: self.pending(action, version: version, now: now))
        self.line(key, at: now.after(self.options.maximumDelay), hasFailed: false)
    }

    private func pending(_ action: CacheAction<Value>, version: UInt64, now: Int64) -> Pending {
        let pauses = RetrySchedule(base: self.options.shortestPause, cap: self.options.longestPause)
        return Pending(action: action, version: version, offeredAt: now, pauses: pauses)
    }

    private mutating func line(_ key: Key, at due: Int64, hasFailed: Bool) {
        let position = QueuePosition(due: due, ticket: self.nextTicket)
        self.holders[self.nextTicket] = key
        self.nextTicket += 1
        if hasFailed { self.failed.insert(position) } else { self.fresh.insert(position) }
    }

    // MARK: - Going out

    /// When to call ``nextBatch(now:)`` again; `nil` when nothing waits.
    var nextCheck: Int64? {
        let retry = self.failed.min?.due
        let first = self.isFull ? .min : self.fresh.min?.due
        guard let due = [retry, first].compactMap(\.self).min() else { return nil }
        return max(due, self.backOffUntil)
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
        guard now >= self.backOffUntil else { return [] }
        let takesFresh = self.isFull || self.fresh.min.map { $0.due <= now } ?? false
        var batch: [Change] = []
        while batch.count < self.share {
            let isRetry = self.failed.min.map { $0.due <= now } ?? false
            guard let position = isRetry ? self.failed.min : takesFresh ? self.fresh.min : nil,
                let key = self.holders[position.ticket], var pending = self.items[key]?.waiting
            else { break }
            let isAlone = pending.isAlone || self.isLast(pending.strikes + 1)
            if isAlone, !batch.isEmpty { break }
            if isRetry { self.failed.removeMin() } else { self.fresh.removeMin() }
            self.holders[position.ticket] = nil
            if pending.attempts > 0 { self.counts.retries &+= 1 }
            pending.attempts += 1
            self.items[key] = Item(waiting: nil, inFlight: pending)
            batch.append(
                Change(key: key, action: pending.action, version: pending.version, attempt: pending.attempts)
            )
            if isAlone { break }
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
        if hasWritten { self.successes += 1 }
        switch outcome {
        case .written, .partial:
            self.share = min(self.options.maximumBatch, self.share * 2)
            self.backOff.reset()
        case .failed:
            self.share = max(1, self.share / 2)
            self.backOffUntil = max(self.backOffUntil, now.after(self.backOff.next(using: &generator)))
        case .interrupted: break
        }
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

    /// Puts a change back into the queue, with the time of its next attempt if it has failed.
    private mutating func goOn(_ key: Key, pending: Pending, at retry: Int64?, now: Int64) {
        self.items[key] = Item(waiting: pending)
        self.line(key, at: retry ?? pending.offeredAt.after(self.options.maximumDelay), hasFailed: retry != nil)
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
