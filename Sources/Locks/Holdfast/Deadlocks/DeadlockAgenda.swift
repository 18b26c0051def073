// SPDX-License-Identifier: Apache-2.0

import HoldfastCore

/// The deadlock checks that are due, and which of them run at the same time.
///
/// The type is a pure value without side effects. Requests for one lock, or of one owner, form a batch, because one
/// reading of the store serves all of them. Unrelated batches run side by side. If there are too many, the batch with
/// the request that has had the fewest checks goes first, because a deadlock is usually found by one of the first.
struct DeadlockAgenda: Sendable {
    /// Requests that are checked together.
    struct Batch: Sendable {
        fileprivate let number: Int
        let watches: [DeadlockWatch]
    }

    private enum Topic: Hashable {
        case lock(Resource)
        case owner(OwnerID)
    }

    private struct Turn: Comparable {
        let checks: Int
        let number: Int

        static func < (left: Turn, right: Turn) -> Bool { (left.checks, left.number) < (right.checks, right.number) }
    }

    /// A batch that waits or runs.
    private struct Entry {
        var topics: [Topic] = []
        /// The requests that have become due; those of a running batch form the next one.
        var due: [(watch: DeadlockWatch, checks: Int)] = []
        /// The place among the waiting batches; `nil` while the batch runs.
        var turn: Turn?
    }

    /// The most batches that run at a time, which leaves the store's connection room for other calls.
    static let width = 64

    private var entries: [Int: Entry] = [:]
    private var numbers: [Topic: Int] = [:]
    private var turns = SortedList<Turn>()
    private var lastNumber = 0
    private var restEnd: LeaseInstant?

    /// Adds a request that is due, and has had a number of checks.
    mutating func add(_ watch: DeadlockWatch, after checks: Int) {
        let topics = [Topic.lock(watch.suspect.key.resource), .owner(watch.suspect.owner)]
        let number = topics.lazy.compactMap { [numbers] in numbers[$0] }.first ?? self.addEntry()
        for topic in topics where self.numbers[topic] == nil {
            self.numbers[topic] = number
            self.entries[number]?.topics.append(topic)
        }
        self.entries[number]?.due.append((watch, checks))
        guard let turn = self.entries[number]?.turn, checks < turn.checks else { return }
        let earlier = Turn(checks: checks, number: number)
        self.turns.remove(turn)
        self.turns.insert(earlier)
        self.entries[number]?.turn = earlier
    }

    private mutating func addEntry() -> Int {
        self.lastNumber += 1
        let turn = Turn(checks: .max, number: self.lastNumber)
        self.entries[turn.number] = Entry(turn: turn)
        self.turns.insert(turn)
        return turn.number
    }

    /// Returns a batch that can run now, if there is one; ``end(_:)`` has to follow.
    mutating func beginNext() -> Batch? {
        let running = self.entries.count - self.turns.count
        guard running < Self.width, let turn = self.turns.first, let entry = self.entries[turn.number] else {
            return nil
        }
        self.turns.remove(turn)
        self.entries[turn.number] = Entry(topics: entry.topics)
        return Batch(number: turn.number, watches: entry.due.map(\.watch))
    }

    /// Removes a batch that has run, and lets related requests follow.
    mutating func end(_ batch: Batch) {
        guard let entry = self.entries.removeValue(forKey: batch.number) else { return }
        for topic in entry.topics { self.numbers[topic] = nil }
        for (watch, checks) in entry.due { self.add(watch, after: checks) }
    }

    /// Returns when the rest after a large reading ends.
    ///
    /// Rests follow each other, so that many batches with large readings load the store no more than one does.
    mutating func reserve(rest: Duration, at now: LeaseInstant) -> LeaseInstant {
        let end = max(self.restEnd ?? now, now).advanced(by: rest)
        self.restEnd = end
        return end
    }
}
