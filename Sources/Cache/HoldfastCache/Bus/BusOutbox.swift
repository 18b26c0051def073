// SPDX-License-Identifier: Apache-2.0

import DequeModule

/// Changes that wait to be sent to the other processes, and the numbering of messages.
///
/// A message contains many changes of one cache. Caches with removals or invalidations take turns. News of loads fills
/// up their messages, and otherwise waits until no removal does.
///
/// Of several changes of one key only the one with the highest version is sent, and of several invalidations of one scope
/// the one with the highest generation. When a queue is full, further changes are dropped and a message number is
/// skipped, so that receivers notice the gap and check their memory against the tier.
package struct BusOutbox: Sendable {
    /// The maximum number of removals that wait for each cache, and of loads.
    static let maximumChanges = 10_000

    /// The subject of a change.
    ///
    /// Strings are compared by bytes.
    private struct Subject: Sendable, Hashable {
        let kind: UInt8
        let text: [UInt8]
    }

    /// The changes of one cache and one priority.
    private struct Queue: Sendable {
        private var order: Deque<Subject> = []
        private var changes: [Subject: BusMessage.Change] = [:]
        private(set) var added = 0

        var isEmpty: Bool { self.order.isEmpty }
        var removed: Int { self.added - self.order.count }

        /// Returns `false` if the queue is full.
        mutating func add(_ change: BusMessage.Change, about subject: Subject) -> Bool {
            if let queued = self.changes[subject] {
                if queued.parts?.number ?? 0 < change.parts?.number ?? 0 { self.changes[subject] = change }
                return true
            }
            guard self.order.count < BusOutbox.maximumChanges else { return false }
            self.order.append(subject)
            self.changes[subject] = change
            self.added += 1
            return true
        }

        /// Removes the oldest changes that fit into some bytes.
        mutating func take(within bytes: inout Int) -> [BusMessage.Change] {
            var taken: [BusMessage.Change] = []
            while let change = self.order.first.flatMap({ self.changes[$0] }), change.encodedSize <= bytes {
                bytes -= change.encodedSize
                taken.append(change)
                self.changes[self.order.removeFirst()] = nil
            }
            if self.isEmpty { self = Queue(added: self.added) }
            return taken
        }

        init(added: Int = 0) { self.added = added }
    }

    /// The queues of all caches for one priority.
    private struct Priority: Sendable {
        private(set) var queues: [String: Queue] = [:]
        /// The caches that have changes; the first one sends next.
        private(set) var turns: Deque<String> = []

        mutating func add(_ change: BusMessage.Change, about subject: Subject, in namespace: String) -> Bool {
            if self.queues[namespace]?.isEmpty != false { self.turns.append(namespace) }
            return self.queues[namespace, default: Queue()].add(change, about: subject)
        }

        mutating func take(of namespace: String, within bytes: inout Int) -> [BusMessage.Change] {
            guard let turn = self.turns.firstIndex(of: namespace) else { return [] }
            self.turns.remove(at: turn)
            let taken = self.queues[namespace]?.take(within: &bytes) ?? []
            if self.queues[namespace]?.isEmpty == false { self.turns.append(namespace) }
            return taken
        }
    }

    private let origin: UInt64
    /// The keyspace of the tier; see ``CacheTier/keyspace``.
    package var keyspace = ""
    private var sequence: UInt64 = 0
    private var removals = Priority()
    private var loads = Priority()
    private var hasLostSome = false

    /// Creates an empty outbox.
    ///
    /// - Parameter origin: The number of this process on the bus.
    package init(origin: UInt64) {
        self.origin = origin
    }

    /// Whether nothing waits.
    package var isEmpty: Bool { self.removals.turns.isEmpty && self.loads.turns.isEmpty }

    /// The number of removals and invalidations of a cache that have entered its queue, and of those that have left it.
    func removalCounts(of namespace: String) -> (added: Int, removed: Int) {
        let queue = self.removals.queues[namespace] ?? Queue()
        return (queue.added, queue.removed)
    }

    /// Adds a change.
    package mutating func add(_ change: BusMessage.Change, in namespace: String) {
        guard let (kind, _, text) = change.parts else { return }
        // What follows a hidden name differs each time.
        let name = HiddenNames.name(inMessage: text) ?? text[...]
        let subject = Subject(kind: kind, text: Array(name.utf8))
        let isQueued =
            switch change {
            case .refreshed: self.loads.add(change, about: subject, in: namespace)
            default: self.removals.add(change, about: subject, in: namespace)
            }
        if !isQueued { self.hasLostSome = true }
    }

    /// Removes the next message, and further ones that have removals.
    mutating func next(atMost count: Int) -> [BusMessage] {
        var messages: [BusMessage] = []
        while messages.count < count, messages.isEmpty || !self.removals.turns.isEmpty, let message = self.next() {
            messages.append(message)
        }
        return messages
    }

    /// Removes the next message.
    package mutating func next() -> BusMessage? {
        guard let namespace = self.removals.turns.first ?? self.loads.turns.first else { return nil }
        self.sequence += self.hasLostSome ? 2 : 1
        self.hasLostSome = false
        var message = BusMessage(origin: self.origin, sequence: self.sequence, namespace: namespace, changes: [])
        message.keyspace = self.keyspace
        var bytes = CacheLimits.maximumMessage - message.encoded.count
        message.changes = self.removals.take(of: namespace, within: &bytes)
        message.changes += self.loads.take(of: namespace, within: &bytes)
        return message
    }
}
