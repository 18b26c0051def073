// SPDX-License-Identifier: Apache-2.0

import HoldfastCache
import HoldfastCore

/// What one server of a ``QuorumTable`` has of a key.
struct QuorumCell: Sendable {
    private static let magic = Array("HFQ1".utf8)
    private static let maximumWrites = 16
    /// How much longer than its retention a cell stays, because other servers can have got an older row late.
    private static let margin: Duration = .seconds(60)

    /// The highest ballot that was begun here, and that of the row.
    private(set) var promised: UInt64 = 0
    var accepted: UInt64 = 0
    /// The ids of the last writes, the last first.
    private(set) var writes: [UInt64] = []
    /// How long the server has to keep the cell: until no other server can have an older row.
    private(set) var retention = Duration.zero
    private var entry = TierEntry.absent
    private(set) var timeToLive = Duration.zero

    /// The row, unless it has ended.
    var row: TierEntry { self.timeToLive > .zero ? self.entry : .absent }

    /// The TTL of the cell itself.
    var timeOnServer: Duration { max(self.retention, .zero) + Self.margin }

    /// Takes the cell with the highest ballot, and keeps it for as long as any of the others could have a row.
    init(latestOf cells: [QuorumCell]) {
        self = cells.max { $0.accepted < $1.accepted } ?? QuorumCell(.absent)
        self.retention = cells.reduce(self.retention) { max($0, $1.retention) }
    }

    /// Reads a cell; other bytes are an empty one.
    init(_ stored: TierEntry) {
        var reader = ByteReader((stored.payload ?? [])[...])
        guard reader.bytes(Self.magic.count) == Self.magic[...] else { return }
        func number() -> UInt64 { reader.number(8) ?? 0 }
        self.promised = number()
        self.accepted = number()
        self.entry.version = number()
        self.entry.age = .microseconds(number()) + stored.age
        self.timeToLive = .microseconds(number()) - stored.age
        self.retention = .microseconds(number()) - stored.age
        self.writes = (0..<min(Int(clamping: number()), Self.maximumWrites)).map { _ in number() }
        self.entry.payload = reader.isAtEnd ? nil : Array(reader.rest)
    }

    var encoded: [UInt8] {
        let times = [self.entry.age, self.timeToLive, self.retention].map { UInt64(clamping: $0.nanoseconds / 1000) }
        let numbers = [self.promised, self.accepted, self.entry.version] + times + [UInt64(self.writes.count)]
        var bytes = Self.magic
        for number in numbers + self.writes { bytes.append(number, width: 8) }
        return bytes + (self.entry.payload ?? [])
    }

    mutating func apply(_ row: DurableRow, id: UInt64) {
        self.writes = [id] + self.writes.prefix(Self.maximumWrites - 1)
        self.retention = max(row.timeToLive, self.retention)
        self.entry = row.entry
        self.timeToLive = row.timeToLive
    }

    /// Promises to accept no lower ballot, and returns whether no ballot as high had been begun.
    ///
    /// The row of the round may reach only a minority, so a later removal has to learn its retention here.
    mutating func promise(_ ballot: UInt64, retaining retention: Duration) -> Bool {
        guard self.promised < ballot else { return false }
        self.promised = ballot
        self.retention = max(self.retention, retention)
        return true
    }

    /// Takes the cell of a round, and returns whether no higher ballot had been begun.
    mutating func accept(_ cell: QuorumCell) -> Bool {
        guard self.promised <= cell.accepted else { return false }
        self.replace(by: cell)
        return true
    }

    /// Takes a cell that a majority has accepted, and returns whether it is newer than this one.
    mutating func learn(_ cell: QuorumCell) -> Bool {
        guard self.accepted < cell.accepted else { return false }
        self.replace(by: cell)
        return true
    }

    private mutating func replace(by cell: QuorumCell) {
        let old = self
        self = cell
        self.promised = max(old.promised, cell.accepted)
        self.retention = max(old.retention, cell.retention)
    }

    /// Returns whether ``writes`` has all writes since an earlier state.
    func listsWrites(since earlier: QuorumCell) -> Bool {
        self.writes.count < Self.maximumWrites || earlier.writes.first.map(self.writes.contains) == true
    }
}
