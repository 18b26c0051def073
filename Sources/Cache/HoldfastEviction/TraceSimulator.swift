// SPDX-License-Identifier: Apache-2.0

/// Counts the hits and misses of a cache with a policy.
///
/// A key that misses is inserted at once. Its weight does not change later.
package struct TraceSimulator<Policy: EvictionPolicy>: Sendable {
    /// The unit of the capacity.
    package enum Unit: Sendable {
        /// Each entry weighs 1.
        case entries
        /// Each entry weighs its size.
        case bytes
    }

    /// The number of hits.
    package private(set) var hits = 0
    /// The number of misses.
    package private(set) var misses = 0
    /// The policy.
    package private(set) var policy: Policy

    private let unit: Unit
    private let seed: UInt64
    private var slots: [UInt64: Int32] = [:]
    private var keys: ContiguousArray<UInt64> = []
    private var free: ContiguousArray<Int32> = []
    private var evicted: [Int32] = []

    /// Creates a simulator with an empty cache.
    package init(_ policy: Policy.Type, capacity: Int, unit: Unit = .entries, seed: UInt64 = 42) {
        self.init(Policy(capacity: capacity, seed: seed), unit: unit, seed: seed)
    }

    package init(_ policy: Policy, unit: Unit = .entries, seed: UInt64 = 42) {
        self.policy = policy
        self.unit = unit
        self.seed = seed
    }

    /// The fraction of requests that hit, 0 to 1.
    package var hitRatio: Double {
        self.hits + self.misses > 0 ? Double(self.hits) / Double(self.hits + self.misses) : 0
    }
    /// The number of entries in the cache.
    package var count: Int { self.slots.count }

    /// Simulates an access.
    package mutating func access(_ request: TraceRequest) {
        if let slot = self.slots[request.key] {
            self.hits += 1
            self.policy.hit(slot)
            return
        }
        self.misses += 1
        self.insert(request)
    }

    /// Inserts a key that was not requested, as a prefetcher does.
    ///
    /// - Returns: Whether it was missing.
    package mutating func loadAhead(_ request: TraceRequest) -> Bool {
        guard self.slots[request.key] == nil else { return false }
        self.insert(request)
        return true
    }

    private mutating func insert(_ request: TraceRequest) {
        let slot: Int32
        if let last = self.free.popLast() {
            slot = last
            self.keys[Int(slot)] = request.key
        } else {
            slot = Int32(self.keys.count)
            self.keys.append(request.key)
        }
        self.slots[request.key] = slot
        // An entry of weight 0 would be pinned.
        let weight = self.unit == .bytes ? max(1, request.size) : 1
        let hash = Self.mix(request.key &+ self.seed &* 0x9E37_79B9_7F4A_7C15)
        self.policy.insert(EvictionEntry(slot: slot, hash: hash, weight: weight), evicted: &self.evicted)
        for slot in self.evicted {
            self.slots[self.keys[Int(slot)]] = nil
            self.free.append(slot)
        }
        self.evicted.removeAll(keepingCapacity: true)
    }

    /// The finalizer of SplitMix64.
    private static func mix(_ key: UInt64) -> UInt64 {
        var mixed = (key ^ (key >> 30)) &* 0xBF58_476D_1CE4_E5B9
        mixed = (mixed ^ (mixed >> 27)) &* 0x94D0_49BB_1331_11EB
        return mixed ^ (mixed >> 31)
    }
}

/// An access.
package struct TraceRequest: Sendable, Hashable {
    /// The key.
    package var key: UInt64
    /// The size in bytes; 1 in formats without sizes.
    package var size: Int

    /// Creates an access.
    package init(key: UInt64, size: Int = 1) {
        self.key = key
        self.size = size
    }
}
