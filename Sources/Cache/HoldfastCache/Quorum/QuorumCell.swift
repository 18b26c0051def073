// SPDX-License-Identifier: Apache-2.0

import HoldfastCore

/// What one server of a ``QuorumTable`` has of a key.
struct QuorumCell: Sendable {
    private static let magic = Array("HFQ1".utf8)
    private static let maximumWrites = 16

    /// The highest ballot that was begun here, and that of the row.
    var promised: UInt64 = 0
    var accepted: UInt64 = 0
    /// The ids of the last writes, the last first.
    private(set) var writes: [UInt64] = []
    /// How long the server has to keep the cell: until no other server can have an older row.
    private(set) var retention = Duration.zero
    private var entry = TierEntry.absent
    private(set) var timeToLive = Duration.zero

    /// The row, unless it has ended.
    var row: TierEntry { self.timeToLive > .zero ? self.entry : .absent }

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
        self.retention = max(row.timeToLive, min(self.retention, CacheLimits.longestLife))
        self.entry = row.entry
        self.timeToLive = row.timeToLive
    }

    /// Returns whether ``writes`` has all writes since an earlier state.
    func listsWrites(since earlier: QuorumCell) -> Bool {
        self.writes.count < Self.maximumWrites || earlier.writes.first.map(self.writes.contains) == true
    }
}
