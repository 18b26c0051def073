// SPDX-License-Identifier: Apache-2.0

/// Estimates how often hashes were seen recently: a count-min sketch with 4-bit counters that decay.
///
/// The estimate is the lowest of four counters, so it is never too low below the limit of 15. All counters are halved
/// after ten additions for each entry (the "reset" of Einziger, Friedman and Manes, "TinyLFU", ACM ToS 2017). The four
/// counters of a hash are in one block of 64 bytes, as in Caffeine, which is one cache line. Only the lowest counters
/// are incremented (the "conservative update" of Estan and Varghese, SIGCOMM 2002), which makes estimates of colliding
/// keys more accurate.
struct FrequencySketch: Sendable {
    /// The highest estimate.
    static let limit = 15
    /// The number of additions between halvings, for each entry.
    private static let periodPerEntry = 10
    /// The minimum size, in entries.
    ///
    /// A smaller sketch has too many collisions.
    private static let minimumEntries = 512
    /// The number of words that one addition halves.
    private static let stride = 1024

    private var table: ContiguousArray<UInt64>
    private let seed: UInt64
    /// The number of additions since the last halving.
    private var additions = 0
    /// The number of words that the current halving has processed; all words when none is in progress.
    private var halved: Int
    /// The number of additions until the next halving.
    private(set) var period: Int
    /// The number of entries that the sketch is sized for.
    private(set) var entries: Int

    /// Creates a sketch.
    ///
    /// - Parameters:
    ///   - entries: The expected number of entries; ``reserve(_:)`` changes it.
    ///   - seed: Prevents others from choosing keys that collide.
    init(entries: Int, seed: UInt64) {
        let entries = max(entries, Self.minimumEntries)
        self.entries = entries
        self.seed = seed &* 0x9E37_79B9_7F4A_7C15 | 1
        self.table = ContiguousArray(repeating: 0, count: Self.words(for: entries))
        self.halved = self.table.count
        self.period = entries * Self.periodPerEntry
    }

    /// One word of sixteen counters for each entry; a power of two, in whole blocks.
    private static func words(for entries: Int) -> Int {
        var words = 8
        while words < entries { words *= 2 }
        return words
    }

    /// Changes the number of entries that the sketch is sized for.
    ///
    /// The table only grows, by repeating itself: a block is chosen by the low bits of a hash, so each hash finds its
    /// counts in the copy.
    mutating func reserve(_ entries: Int) {
        let entries = max(entries, Self.minimumEntries)
        self.entries = entries
        self.period = entries * Self.periodPerEntry
        while self.table.count < entries {
            while self.halved < self.table.count { self.halveSome() }
            self.table.append(contentsOf: self.table)
            self.halved = self.table.count
        }
    }

    /// Counts a hash.
    mutating func add(_ hash: UInt32) {
        var mixed = self.mix(hash)
        let block = Int(truncatingIfNeeded: mixed) & (self.table.count - 8)
        mixed >>= 40
        let (w0, s0) = Self.counter(block, row: 0, mixed: mixed)
        let (w1, s1) = Self.counter(block, row: 1, mixed: mixed)
        let (w2, s2) = Self.counter(block, row: 2, mixed: mixed)
        let (w3, s3) = Self.counter(block, row: 3, mixed: mixed)
        var table = self.table.mutableSpan
        let c0 = (table[w0] &>> s0) & 15
        let c1 = (table[w1] &>> s1) & 15
        let c2 = (table[w2] &>> s2) & 15
        let c3 = (table[w3] &>> s3) & 15
        let least = min(min(c0, c1), min(c2, c3))
        guard least < UInt64(Self.limit) else { return }
        // Without branches, because the processor cannot predict which counters are the lowest.
        table[w0] &+= (c0 == least ? 1 : 0) &<< s0
        table[w1] &+= (c1 == least ? 1 : 0) &<< s1
        table[w2] &+= (c2 == least ? 1 : 0) &<< s2
        table[w3] &+= (c3 == least ? 1 : 0) &<< s3
        self.additions += 1
        if self.halved < self.table.count {
            self.halveSome()
        } else if self.additions >= self.period {
            self.additions /= 2
            self.halved = 0
        }
    }

    /// The estimate for a hash, 0 to 15.
    func frequency(of hash: UInt32) -> Int {
        var mixed = self.mix(hash)
        let block = Int(truncatingIfNeeded: mixed) & (self.table.count - 8)
        mixed >>= 40
        let (w0, s0) = Self.counter(block, row: 0, mixed: mixed)
        let (w1, s1) = Self.counter(block, row: 1, mixed: mixed)
        let (w2, s2) = Self.counter(block, row: 2, mixed: mixed)
        let (w3, s3) = Self.counter(block, row: 3, mixed: mixed)
        let left = min((self.table[w0] &>> s0) & 15, (self.table[w1] &>> s1) & 15)
        let right = min((self.table[w2] &>> s2) & 15, (self.table[w3] &>> s3) & 15)
        return Int(truncatingIfNeeded: min(left, right))
    }

    /// The word and the bit of a counter.
    ///
    /// Each row has two words of a block.
    private static func counter(_ block: Int, row: Int, mixed: UInt64) -> (word: Int, shift: UInt64) {
        let bits = mixed &>> UInt64(row &* 5)
        return (block &+ row &* 2 &+ Int(truncatingIfNeeded: bits & 1), ((bits &>> 1) & 15) &* 4)
    }

    private func mix(_ hash: UInt32) -> UInt64 {
        var mixed = (UInt64(hash) ^ self.seed) &* 0xBF58_476D_1CE4_E5B9
        mixed ^= mixed >> 32
        mixed = mixed &* 0x94D0_49BB_1331_11EB
        return mixed ^ (mixed >> 29)
    }

    /// Halves the next part of the table, so that no call has to process a large table at once.
    private mutating func halveSome() {
        let end = min(self.table.count, self.halved + Self.stride)
        for index in self.halved..<end { self.table[index] = (self.table[index] >> 1) & 0x7777_7777_7777_7777 }
        self.halved = end
    }
}
