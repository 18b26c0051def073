// SPDX-License-Identifier: Apache-2.0

package import HoldfastCore

/// The requests of a quorum store, and what is known about them.
///
/// The type is a pure value without side effects. The servers decide which request holds a lock. This state contains
/// the servers that have granted each lock, and the attempts that are being undone.
package struct QuorumRequests: Sendable {
    package typealias Instant = ContinuousClock.Instant

    /// A held lock.
    package struct Entry: Sendable {
        /// The request, with the current mode.
        package var request: LockRequest
        /// The fencing token.
        package var token: FencingToken
        /// The servers that granted the lock.
        package var nodes: Set<Int>
        /// The end of the lease, as far as this store knows.
        package var validUntil: Instant
        /// The servers that are being asked to grant the lock too.
        package var repairing: Set<Int> = []
        /// Whether the mode has changed since the grant, so that servers can disagree on it.
        package var wasConverted = false
        /// Whether the last conversion asks for a stronger mode, and has neither succeeded nor been refused.
        package var isUpgrading = false
    }

    private var entries: [RequestID: Entry] = [:]
    /// The servers on which an attempt of a request is still being undone.
    ///
    /// Their votes do not count for the next attempt.
    private var undoing: [RequestID: Set<Int>] = [:]
    /// Requests that ended while an attempt is still being undone.
    private var ended: Set<RequestID> = []
    /// The number of attempts of each waiting request, and when it began to wait.
    private var tries: [RequestID: (count: Int, arrival: Instant?)] = [:]
    /// The number of attempts of each request in which the votes were split, and the longest time that one took.
    private var splits: [RequestID: (count: Int, longest: Duration)] = [:]
    /// The servers where a late copy of an unanswered request may still arrive.
    private var doubts: [RequestID: Set<Int>] = [:]
    /// The servers that sent a message about a request.
    private var told: [Word: Set<Int>] = [:]

    private struct Word: Hashable {
        let id: RequestID
        let isLoss: Bool
    }

    /// The number of grants from which on expired ones are removed.
    private static let manyGrants = 8192
    private var pruneAt = Self.manyGrants

    /// Creates an empty state.
    package init() {}

    package subscript(id: RequestID) -> Entry? { self.entries[id] }

    /// The number of known grants, and of all other entries.
    package var count: (grants: Int, rest: Int) {
        let tries = self.undoing.count + self.ended.count + self.tries.count + self.splits.count + self.doubts.count
        return (self.entries.count, tries + self.told.count)
    }

    // MARK: - Requests

    /// Returns the servers whose votes do not count for an attempt that begins now.
    package func unready(_ id: RequestID) -> Set<Int> { self.undoing[id] ?? [] }

    /// Counts an attempt of a request.
    ///
    /// - Returns: The number of the attempt, from 1.
    package mutating func next(_ request: LockRequest, at now: Instant) -> Int {
        // A request that does not wait is recorded only after a split vote.
        guard request.contention == .queue else { return 1 }
        let last = self.tries[request.id]
        let count = (last?.count ?? 0) + 1
        self.tries[request.id] = (count, last?.arrival ?? now - request.waited)
        return count
    }

    /// Returns the number of the last attempt of a request.
    package func attempt(of id: RequestID) -> Int { self.tries[id]?.count ?? 1 }

    /// Returns how long a request has waited, in its process and in the queues.
    package func waited(_ id: RequestID, at now: Instant) -> Duration? { self.tries[id]?.arrival?.duration(to: now) }

    /// Records that an attempt is being undone on some servers.
    package mutating func undo(_ id: RequestID, on nodes: Set<Int>) {
        guard !nodes.isEmpty else { return }
        self.undoing[id, default: []].formUnion(nodes)
    }

    /// Records that an attempt has been undone on a server.
    package mutating func undone(_ id: RequestID, on node: Int) {
        self.undoing[id]?.remove(node)
        guard self.undoing[id]?.isEmpty == true else { return }
        self.undoing[id] = nil
        self.ended.remove(id)
    }

    /// Records that a server did not answer a request.
    ///
    /// A copy of the request may still arrive there after another copy has been granted and released.
    package mutating func doubt(_ id: RequestID, on node: Int) {
        let isOpen = self.entries[id] != nil || self.undoing[id]?.contains(node) == true
        guard isOpen, !self.ended.contains(id) else { return }
        self.doubts[id, default: []].insert(node)
    }

    /// Returns the servers where a copy of a request may still arrive.
    package func doubted(_ id: RequestID) -> Set<Int> { self.doubts[id] ?? [] }

    /// Returns whether a request ended while an attempt is being undone, so that it must not be queued again.
    package func isOver(_ id: RequestID) -> Bool { self.ended.contains(id) }

    /// Counts an attempt in which the votes were split.
    ///
    /// - Returns: The number of earlier ones, and the longest time that one of them or this one took.
    package mutating func split(_ id: RequestID, took time: Duration) -> (earlier: Int, longest: Duration) {
        self.tries[id] = self.tries[id] ?? (1, nil)
        let earlier = self.splits[id]?.count ?? 0
        let longest = max(self.splits[id]?.longest ?? .zero, time)
        self.splits[id] = (earlier + 1, longest)
        return (earlier, longest)
    }

    /// Removes a request that has ended.
    package mutating func forget(_ id: RequestID) {
        if self.undoing[id] != nil { self.ended.insert(id) }
        self.entries[id] = nil
        self.tries[id] = nil
        self.splits[id] = nil
        self.doubts[id] = nil
        self.told[Word(id: id, isLoss: false)] = nil
    }

    // MARK: - Grants

    /// Adds a grant, or extends one that was granted again.
    ///
    /// - Returns: Its token, which does not change.
    package mutating func enter(
        _ request: LockRequest,
        token: FencingToken,
        on nodes: Set<Int>,
        at now: Instant,
        until end: Instant
    ) -> FencingToken {
        self.splits[request.id] = nil
        self.told[Word(id: request.id, isLoss: false)] = nil
        // An expired grant counts as new.
        if var entry = self.entries[request.id], entry.validUntil > now {
            entry.nodes.formUnion(nodes)
            entry.validUntil = max(entry.validUntil, end)
            self.entries[request.id] = entry
            return entry.token
        }
        if self.entries.count >= self.pruneAt {
            // The store does not release grants that were handed to another process, so they must be removed here.
            self.entries = self.entries.filter { $0.value.validUntil > now }
            self.pruneAt = max(Self.manyGrants, 2 * self.entries.count)
        }
        self.entries[request.id] = Entry(request: request, token: token, nodes: nodes, validUntil: end)
        return token
    }

    /// Changes a grant if it is known.
    package mutating func update(_ id: RequestID, change: (inout Entry) -> Void) {
        guard var entry = self.entries[id] else { return }
        change(&entry)
        self.entries[id] = entry
    }

    /// Removes and returns a grant.
    package mutating func remove(_ id: RequestID) -> Entry? {
        defer { self.forget(id) }
        return self.entries[id]
    }

    /// Returns whether a grant is held, as far as this store knows.
    package func holds(_ id: RequestID, at now: Instant) -> Bool {
        self.entries[id].map { $0.validUntil > now } ?? false
    }

    /// Starts to ask a server to grant a lock that a majority has granted.
    ///
    /// - Returns: The grant; `nil` if it has ended, or if the server is being asked already.
    package mutating func repair(_ id: RequestID, on node: Int, at now: Instant) -> Entry? {
        guard var entry = self.entries[id], entry.validUntil > now, entry.repairing.insert(node).inserted else {
            return nil
        }
        entry.nodes.remove(node)
        self.entries[id] = entry
        return entry
    }

    /// Records the result of asking a server to grant a lock.
    ///
    /// - Returns: Whether the grant is still known.
    package mutating func repaired(_ id: RequestID, on node: Int, isTaken: Bool) -> Bool {
        guard var entry = self.entries[id] else { return false }
        entry.repairing.remove(node)
        if isTaken { entry.nodes.insert(node) }
        self.entries[id] = entry
        return true
    }

    // MARK: - Messages

    /// How to react to a server's message that a lock may be free, or that a grant was lost.
    package enum Hint: Sendable, Hashable {
        /// A majority has sent the message.
        case now
        /// This is the first server; others will probably follow.
        case soon
        /// More than one server has sent the message, but no majority.
        case known
    }

    /// Records a message of one server.
    package mutating func hear(_ id: RequestID, isLoss: Bool, from node: Int, of count: Int) -> Hint {
        // Messages that no majority has sent become useless after a while.
        if self.told.count >= Limits.rememberedRequests { self.told = [:] }
        let word = Word(id: id, isLoss: isLoss)
        var nodes = self.told[word] ?? []
        nodes.insert(node)
        guard nodes.count < AcquireVoteCount.majority(of: count) else {
            self.told[word] = nil
            return .now
        }
        self.told[word] = nodes
        return nodes.count == 1 ? .soon : .known
    }

    /// Removes the messages about a free lock when the request is tried again.
    ///
    /// - Returns: Whether there were any.
    package mutating func takeHint(_ id: RequestID) -> Bool {
        self.told.removeValue(forKey: Word(id: id, isLoss: false)) != nil
    }
}
