// SPDX-License-Identifier: Apache-2.0

/// Changes that wait to be sent to the other processes, and the numbering of messages.
///
/// A message contains many changes. Of several changes of one key only the one with the highest version is sent, and of
/// several invalidations of one scope the one with the highest generation. When the queue is full, further changes are
/// dropped and a message number is skipped, so that receivers notice the gap and check their memory against the tier.
package struct BusOutbox: Sendable {
    /// The maximum number of changes in the queue.
    ///
    /// It only fills up while the bus is down.
    static let maximumChanges = 10_000

    private struct Queued: Sendable {
        let namespace: String
        let number: UInt64
        let change: BusMessage.Change
    }

    /// The subject of a change.
    ///
    /// Strings are compared by bytes.
    private struct Name: Sendable, Hashable {
        let namespace: String
        let kind: UInt8
        let text: [UInt8]
        /// Which of two tiers the number is from, because numbers of two tiers cannot be compared.
        let side: UInt64
    }

    private let origin: UInt64
    /// The keyspace of the tier; see ``CacheTier/keyspace``.
    package var keyspace = ""
    private let hasFallback: Bool
    private var sequence: UInt64 = 0
    private var queue: [Queued] = []
    /// The positions of changes in the queue.
    private var indexByName: [Name: Int] = [:]
    private var hasLostSome = false
    /// The number of changes that have entered the queue, and of those that have left it.
    private(set) var counts = (added: 0, removed: 0)

    /// Creates an empty queue.
    ///
    /// - Parameters:
    ///   - origin: The number of this process on the bus.
    ///   - hasFallback: Whether the lowest bit of versions and generations tells which of two tiers they are from.
    package init(origin: UInt64, hasFallback: Bool = false) {
        self.origin = origin
        self.hasFallback = hasFallback
    }

    /// Whether the queue is empty.
    package var isEmpty: Bool { self.queue.isEmpty && !self.hasLostSome }

    /// Adds a change.
    package mutating func add(_ change: BusMessage.Change, in namespace: String) {
        guard let (kind, number, text) = change.parts else { return }
        let side = self.hasFallback ? number & 1 : 0
        let name = Name(namespace: namespace, kind: kind, text: Array(text.utf8), side: side)
        let queued = Queued(namespace: namespace, number: number, change: change)
        if let index = self.indexByName[name] {
            if self.queue[index].number < number { self.queue[index] = queued }
            return
        }
        guard self.queue.count < Self.maximumChanges else {
            self.hasLostSome = true
            return
        }
        self.indexByName[name] = self.queue.count
        self.queue.append(queued)
        self.counts.added += 1
    }

    /// Removes the next message from the queue.
    package mutating func next() -> BusMessage? {
        if self.hasLostSome {
            self.hasLostSome = false
            self.sequence += 1
        } else if self.queue.isEmpty {
            return nil
        }
        self.sequence += 1
        var message = BusMessage(
            origin: self.origin,
            sequence: self.sequence,
            namespace: self.queue.first?.namespace ?? "-",
            changes: []
        )
        message.keyspace = self.keyspace
        var bytesLeft = CacheLimits.maximumMessage - message.encoded.count
        var count = 0
        for queued in self.queue {
            let size = queued.change.encodedSize
            guard queued.namespace == message.namespace, size <= bytesLeft else { break }
            bytesLeft -= size
            count += 1
            message.changes.append(queued.change)
        }
        self.queue.removeFirst(count)
        self.counts.removed += count
        self.indexByName = self.indexByName.compactMapValues { $0 >= count ? $0 - count : nil }
        return message
    }
}
