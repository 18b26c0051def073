// SPDX-License-Identifier: Apache-2.0

/// The entries that wait for the disk, in the order in which they were recorded.
struct AuditQueue {
    private let capacity: Int
    private var entries: [AuditEntry] = []
    /// The number of entries that were taken and are not yet written.
    private var taken = 0
    /// The entries of each kind that were dropped after the last one in the queue.
    private var drops: [AuditKind: Int] = [:]
    /// The number of all entries that were dropped.
    private(set) var dropped = 0

    init(capacity: Int) { self.capacity = max(4, capacity) }

    /// Whether there is room for another entry of a kind.
    func hasRoom(for kind: AuditKind) -> Bool {
        let reserve = kind == .operation || kind == .access ? self.capacity / 4 : 0
        return self.entries.count + self.taken < self.capacity - reserve
    }

    /// Adds an entry, or counts it as dropped if there is no room.
    ///
    /// - Parameter entry: The entry.
    /// - Returns: Whether it is the first one to be taken.
    mutating func add(_ entry: AuditEntry) -> Bool {
        guard self.hasRoom(for: entry.action.kind) else {
            self.drops[entry.action.kind, default: 0] += 1
            self.dropped += 1
            return false
        }
        let isFirst = self.entries.isEmpty
        self.noteDrops()
        self.entries.append(entry)
        return isFirst
    }

    /// Takes all entries, which count until ``finish(remaining:)``.
    mutating func take() -> [AuditEntry] {
        self.noteDrops()
        defer { self.entries = [] }
        self.taken += self.entries.count
        return self.entries
    }

    /// Is told how many of the taken entries are not written.
    mutating func finish(remaining: Int) { self.taken = remaining }

    /// Adds an entry with the number of dropped ones where they would have been.
    private mutating func noteDrops() {
        guard !self.drops.isEmpty else { return }
        var entry = AuditEntry(.dropped, by: nil, reason: "the log was not written in time")
        for (kind, count) in self.drops { entry.details[kind.rawValue] = "\(count)" }
        self.entries.append(entry)
        self.drops = [:]
    }
}
