// SPDX-License-Identifier: Apache-2.0

package import Holdfast
package import HoldfastCore

/// The changes between reads of a store, which show who held a lock when.
///
/// What begins and ends between two reads is missing.
package struct LockHistory: Sendable {
    /// How much of the history a reader has seen.
    package struct Position: Sendable, Hashable {
        /// The number of reads.
        fileprivate let reads: Int
        /// The number of changes.
        fileprivate let changes: Int
    }

    /// A change, and when it was seen.
    package struct Entry: Sendable {
        /// The position after the change.
        package let end: Position
        /// The time of day.
        package let clock: String
        /// The change.
        package let change: StatusChange
        /// The time since boot in nanoseconds.
        package let time: Int64
        /// The same for the read before, which did not show the change yet.
        fileprivate let previousTime: Int64
    }

    /// The time for which an owner held a lock, in seconds before the last read.
    package struct Span: Sendable, Hashable {
        /// The name of the owner.
        package let owner: String
        /// The lock mode.
        package let mode: LockMode
        /// How long before the last read it began.
        package let start: Double
        /// How long before the last read its end was seen; `nil` if the owner still holds the lock.
        package let end: Double?
        /// Whether the lease ran out, so that the owner lost the lock.
        package let isLost: Bool
    }

    /// The number of changes that are kept.
    private static let limit = 1000

    /// The position after the last read.
    package private(set) var end = Position(reads: 0, changes: 0)
    /// Distinguishes the numbers of this history from those of other processes.
    private let origin = String(UInt32.random(in: 0 ... .max), radix: 36)
    private var entries: [Entry] = []
    /// The locks that were acquired between the last two reads.
    private var acquired: [Resource] = []
    /// The nanoseconds before each read, for the reads after which there was no longer pause.
    private var pauses: [(read: Int, length: Int64)] = []
    private var last: (time: Int64, statuses: [Resource: ResourceStatus])?

    /// Creates an empty history.
    package init() {}

    /// Adds a read.
    ///
    /// - Parameters:
    ///   - overview: The locks.
    ///   - time: The time since boot in nanoseconds.
    ///   - clock: The time of day.
    package mutating func add(_ overview: LockOverview, at time: Int64, clock: String) {
        defer { self.last = (time, overview.statuses) }
        self.end = Position(reads: self.end.reads + 1, changes: self.end.changes)
        let pause = self.last.map { time - $0.time } ?? .max
        self.pauses = self.pauses.filter { $0.length > pause } + [(self.end.reads, pause)]
        guard let last else { return }
        let changes = StatusChange.between(last.statuses, and: overview.statuses)
        self.acquired = changes.filter { $0.kind == .acquired }.map(\.resource)
        for change in changes {
            self.end = Position(reads: self.end.reads, changes: self.end.changes + 1)
            self.entries.append(Entry(end: self.end, clock: clock, change: change, time: time, previousTime: last.time))
        }
        self.entries.removeFirst(max(0, self.entries.count - Self.limit))
    }

    /// How many of some locks were acquired in a second between the last two reads; `nil` before the second one.
    package func rate(where isCounted: (Resource) -> Bool = { _ in true }) -> Double? {
        guard self.end.reads > 1, let pause = self.pauses.last else { return nil }
        return Double(self.acquired.count(where: isCounted)) * 1e9 / Double(max(1, pause.length))
    }

    // MARK: - Following the changes

    /// The changes after a position, as far as they are kept.
    package func entries(after position: Position) -> ArraySlice<Entry> {
        self.entries.suffix(max(0, self.end.changes - position.changes))
    }

    /// Whether changes after a position are not kept any more.
    package func hasDropped(after position: Position) -> Bool {
        self.end.changes - position.changes > self.entries.count
    }

    /// Whether the store was not read for some time after a position.
    package func hasPause(longerThan limit: Duration, after position: Position) -> Bool {
        self.pauses.contains { $0.read > position.reads && $0.length > limit.nanoseconds }
    }

    /// The position of a reader that knows of what was dropped and of all pauses, and has yet to get the kept changes.
    package func resumption(after position: Position) -> Position {
        Position(reads: self.end.reads, changes: self.end.changes - self.entries(after: position).count)
    }

    /// The name of a position, which is different in each process.
    package func id(of position: Position) -> String { "\(self.origin)-\(position.reads)-\(position.changes)" }

    /// The position with a name; `nil` if it is not one of this history.
    package func position(of id: String) -> Position? {
        let parts = id.split(separator: "-")
        guard parts.count == 3, parts[0] == self.origin, let reads = Int(parts[1]), let changes = Int(parts[2]),
            reads <= self.end.reads, changes <= self.end.changes
        else { return nil }
        return Position(reads: reads, changes: changes)
    }

    // MARK: - One resource

    /// The changes of a resource, the first one first.
    package func changes(of resource: Resource) -> [Entry] { self.entries.filter { $0.change.resource == resource } }

    /// The times for which owners held a resource, in the order of their beginnings.
    package func spans(of resource: Resource) -> [Span] {
        guard let last else { return [] }
        func span(_ holder: Holder, seenAt seen: Int64, endedAt end: Int64?) -> Span {
            // A lease is renewed long before its end, so one that had to end before the next read was not renewed.
            let leaseEnd = holder.remaining.map { seen + $0.nanoseconds }
            return Span(
                owner: holder.owner?.description ?? holder.name,
                mode: holder.mode,
                start: Double(last.time - seen + (holder.heldFor ?? .zero).nanoseconds) / 1e9,
                end: end.map { Double(last.time - $0) / 1e9 },
                isLost: end.map { end in leaseEnd.map { $0 <= end } ?? false } ?? false
            )
        }
        let changes = self.changes(of: resource)
        /// The end is seen at the next read, when the next holder may have had the lock for a while.
        func end(of entry: Entry) -> Int64 {
            let successors = changes.filter { $0.time == entry.time && $0.change.kind == .acquired }
            let starts = successors.compactMap { successor in
                successor.change.holder?.heldFor.map { successor.time - $0.nanoseconds }
            }
            return max(entry.previousTime, min(entry.time, starts.min() ?? .max))
        }
        let ended = changes.compactMap { entry in
            entry.change.kind == .ended
                ? entry.change.holder.map { span($0, seenAt: entry.previousTime, endedAt: end(of: entry)) } : nil
        }
        let present = last.statuses[resource]?.holders.map { span($0, seenAt: last.time, endedAt: nil) } ?? []
        return (ended + present).sorted { $0.start > $1.start }
    }
}
