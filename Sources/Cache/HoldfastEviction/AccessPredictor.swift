// SPDX-License-Identifier: Apache-2.0

import DequeModule

/// Learns which keys are read together, and predicts the next reads.
///
/// Each key remembers up to four keys that were read soon after it. Those that followed at least half of its reads are
/// predicted, and those that follow in a sequence, such as the next pages of a list. The predictor also learns whether
/// its predictions come true; while most do not, it makes few.
package struct AccessPredictor<Key: Hashable & Sendable>: Sendable {
    /// A key that was read after another one.
    private struct Successor: Sendable {
        let key: Key
        var count: Int
    }

    private struct Row: Sendable {
        var reads = 0
        var successors: [Successor] = []

        /// Records that a key was read soon after this one.
        mutating func add(_ key: Key) {
            if let index = self.successors.firstIndex(where: { $0.key == key }) {
                self.successors[index].count += 1
            } else if self.successors.count < 4 {
                self.successors.append(Successor(key: key, count: 1))
            } else if let index = self.successors.indices.min(by: {
                self.successors[$0].count < self.successors[$1].count
            }) {
                self.successors[index].count -= 1
                if self.successors[index].count == 0 { self.successors.remove(at: index) }
            }
        }

        /// Records a read of this key, and gives older reads half the weight from time to time.
        mutating func read() {
            self.reads += 1
            guard self.reads > 64 else { return }
            self.reads /= 2
            for index in self.successors.indices { self.successors[index].count /= 2 }
            self.successors.removeAll { $0.count == 0 }
        }
    }

    /// How many of the last keys a key is a successor of, since the reads of several clients are mixed.
    private static var window: Int { 3 }
    /// How many keys of a sequence to predict.
    private static var sequenceLength: Int { 2 }
    /// How many keys that were loaded ahead are remembered until they are read.
    private static var maximumAwaited: Int { 4096 }
    /// The number of outcomes after which they are judged, and one of how many reads is predicted if they are bad.
    private static var leastOutcomes: Int { 64 }
    private static var readsPerTrial: Int { 16 }

    private let capacity: Int
    private let following: (@Sendable (Key) -> Key?)?
    private var rows: [Key: Row] = [:]
    /// The keys of ``rows``, the oldest one first.
    private var order: Deque<Key> = []
    private var recent: Deque<Key> = []
    /// The keys that were loaded ahead and not read yet.
    private var awaited: Set<Key> = []
    private var awaitedOrder: Deque<Key> = []
    private var reads = 0
    /// How many keys that were loaded ahead were read, and how many were not.
    private var (used, unused) = (0, 0)

    /// Creates a predictor that knows nothing.
    ///
    /// - Parameters:
    ///   - capacity: The number of keys whose successors are remembered.
    ///   - following: Returns the next key of a sequence; `nil` if the keys form none.
    package init(capacity: Int, following: (@Sendable (Key) -> Key?)? = nil) {
        self.capacity = capacity
        self.following = following
    }

    /// The fraction of the keys loaded ahead that were read, 0 to 1.
    package var precision: Double {
        self.used + self.unused > 0 ? Double(self.used) / Double(self.used + self.unused) : 1
    }

    /// Records a read.
    ///
    /// - Parameter key: The key.
    /// - Returns: The keys that are likely to be read next, in no order.
    package mutating func read(_ key: Key) -> [Key] {
        self.reads += 1
        if self.awaited.remove(key) != nil { self.count(isUsed: true) }
        for earlier in self.recent where earlier != key { self.rows[earlier]?.add(key) }
        if self.rows[key] == nil {
            if self.order.count >= self.capacity, let oldest = self.order.popFirst() { self.rows[oldest] = nil }
            self.order.append(key)
        }
        var row = self.rows[key] ?? Row()
        row.read()
        self.rows[key] = row
        defer {
            self.recent.append(key)
            if self.recent.count > Self.window { self.recent.removeFirst() }
        }
        let isTrusted = self.used + self.unused < Self.leastOutcomes || self.precision >= 0.5
        guard isTrusted || self.reads % Self.readsPerTrial == 0 else { return [] }
        var likely = row.successors.filter { $0.count >= 2 && $0.count * 2 >= row.reads }.map(\.key)
        for next in self.sequence(after: key) where !likely.contains(next) { likely.append(next) }
        return likely
    }

    /// Returns the next keys of a sequence, if the key follows one of the last keys.
    private func sequence(after key: Key) -> [Key] {
        guard let following = self.following, self.recent.contains(where: { following($0) == key }) else { return [] }
        var keys: [Key] = []
        while keys.count < Self.sequenceLength, let next = following(keys.last ?? key) { keys.append(next) }
        return keys
    }

    /// Records that a key was loaded ahead.
    package mutating func loadedAhead(_ key: Key) {
        guard self.awaited.insert(key).inserted else { return }
        self.awaitedOrder.append(key)
        guard self.awaitedOrder.count > Self.maximumAwaited, let oldest = self.awaitedOrder.popFirst() else { return }
        if self.awaited.remove(oldest) != nil { self.count(isUsed: false) }
    }

    private mutating func count(isUsed: Bool) {
        if isUsed { self.used += 1 } else { self.unused += 1 }
        guard self.used + self.unused > 1024 else { return }
        (self.used, self.unused) = (self.used / 2, self.unused / 2)
    }
}
