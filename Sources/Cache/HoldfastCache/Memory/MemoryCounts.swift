// SPDX-License-Identifier: Apache-2.0

/// Why an entry left the memory.
public enum RemovalCause: Sendable, Hashable, CaseIterable {
    /// Another value replaced it.
    case replaced
    /// It expired.
    case expired
    /// Its key, a tag or a prefix was invalidated, or the whole cache.
    case invalidated
    /// The memory was full.
    case evicted
}

/// Counts of one shard of the memory, kept under its lock.
@usableFromInline
struct MemoryCounts: Sendable {
    @usableFromInline
    var hits: UInt64 = 0
    var negativeHits: UInt64 = 0
    @usableFromInline
    var misses: UInt64 = 0
    var joins: UInt64 = 0
    var expirations: UInt64 = 0
    var invalidations: UInt64 = 0
    var evictions: UInt64 = 0
    /// Values that are too heavy for the memory.
    var tooHeavy: UInt64 = 0

    /// Counts a hit.
    mutating func countHit(isNegative: Bool) {
        if isNegative { self.negativeHits &+= 1 } else { self.hits &+= 1 }
    }

    /// Counts a removal.
    @usableFromInline
    mutating func count(_ cause: RemovalCause) {
        switch cause {
        case .replaced: break
        case .expired: self.expirations &+= 1
        case .invalidated: self.invalidations &+= 1
        case .evicted: self.evictions &+= 1
        }
    }

    /// Adds the counts of another shard.
    mutating func add(_ other: MemoryCounts) {
        self.hits &+= other.hits
        self.negativeHits &+= other.negativeHits
        self.misses &+= other.misses
        self.joins &+= other.joins
        self.expirations &+= other.expirations
        self.invalidations &+= other.invalidations
        self.evictions &+= other.evictions
        self.tooHeavy &+= other.tooHeavy
    }
}
