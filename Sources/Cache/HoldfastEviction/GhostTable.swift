// SPDX-License-Identifier: Apache-2.0

/// The hashes of recently evicted entries, in 4 bytes each.
///
/// A hash can be in one bucket of eight cells. Half of a cell distinguishes the hashes of a bucket (1 in 8000 is
/// mistaken for another one), and half is the time of the eviction. A full bucket drops its oldest hash. The table has
/// twice the required size, so that few hashes are dropped early. The S3-FIFO paper proposes such a table (SOSP 2023,
/// section 4.2).
struct GhostTable: Sendable {
    private static let bucket = 8
    /// The maximum age in ticks: half of what 16 bits can distinguish.
    private static let ticks = 1 << 14

    /// The fingerprint in the upper half, the tick in the lower half; 0 for a free cell.
    private var cells: ContiguousArray<UInt32>
    /// The number of evictions.
    private var departures: UInt64 = 0
    /// The number of evictions in a tick, as a power of two.
    private var tickShift: UInt64 = 0

    init() { self.cells = ContiguousArray(repeating: 0, count: Self.bucket) }

    private var tick: UInt16 { UInt16(truncatingIfNeeded: self.departures >> self.tickShift) }

    /// Adds a hash.
    ///
    /// - Parameters:
    ///   - hash: The hash of the entry.
    ///   - span: The number of evictions to remember. The table grows to twice that size, and is cleared when it grows.
    mutating func add(_ hash: UInt32, span: Int) {
        if self.cells.count < 2 * span { self.grow(to: 2 * span) }
        self.departures &+= 1
        let fingerprint = Self.fingerprint(of: hash)
        let tick = self.tick
        var (oldest, age) = (0, UInt16(0))
        for index in self.range(of: hash) {
            let other = self.cells[index]
            if other == 0 || other >> 16 == fingerprint {
                oldest = index
                break
            }
            let otherAge = tick &- UInt16(truncatingIfNeeded: other)
            if otherAge >= age { (oldest, age) = (index, otherAge) }
        }
        self.cells[oldest] = fingerprint << 16 | UInt32(tick)
    }

    /// Removes a hash, and returns whether it was among the last `span` evictions.
    mutating func take(_ hash: UInt32, span: Int) -> Bool {
        let fingerprint = Self.fingerprint(of: hash)
        for index in self.range(of: hash) where self.cells[index] >> 16 == fingerprint {
            let age = self.tick &- UInt16(truncatingIfNeeded: self.cells[index])
            self.cells[index] = 0
            return Int(age) << Int(self.tickShift) < span
        }
        return false
    }

    /// Never 0, which stands for a free cell.
    private static func fingerprint(of hash: UInt32) -> UInt32 { (hash &* 0x85EB_CA6B) >> 16 | 1 }

    private func range(of hash: UInt32) -> Range<Int> {
        let mixed = (UInt64(hash) &* 0x9E37_79B9_7F4A_7C15) >> 32
        let start = Int(truncatingIfNeeded: mixed) & (self.cells.count - 1) & ~(Self.bucket - 1)
        return start..<start + Self.bucket
    }

    private mutating func grow(to size: Int) {
        var count = self.cells.count
        while count < size { count *= 2 }
        self.cells = ContiguousArray(repeating: 0, count: count)
        self.tickShift = 0
        while count >> Int(self.tickShift) > Self.ticks { self.tickShift += 1 }
    }
}
