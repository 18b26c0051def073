// SPDX-License-Identifier: Apache-2.0

/// An entry as an eviction policy sees it.
public struct EvictionEntry: Sendable {
    /// The slot of the entry: a small number that is reused after the entry is removed.
    public let slot: Int32
    /// The hash of the key.
    ///
    /// Its seed differs in each process, so nobody outside can choose it.
    public let hash: UInt64
    /// The weight, 0 or more.
    ///
    /// Entries of weight 0 are pinned: they are never evicted.
    public let weight: Int
    /// When the entry expires, in nanoseconds of the cache's clock; `Int64.max` for never.
    public let deadline: Int64

    /// Creates an entry.
    public init(slot: Int32, hash: UInt64, weight: Int, deadline: Int64 = .max) {
        self.slot = slot
        self.hash = hash
        self.weight = weight
        self.deadline = deadline
    }
}

/// Chooses the entries to evict when the memory is full.
///
/// A policy belongs to one shard of the memory and is called under its lock. Calls must be fast and must not call other
/// code, and `hit` must not allocate. After each call, the total weight of all entries is at most ``capacity``, without
/// pinned ones.
public protocol EvictionPolicy: Sendable {
    /// Creates a policy.
    ///
    /// - Parameters:
    ///   - capacity: The maximum total weight, 1 or more.
    ///   - seed: The seed of random choices.
    init(capacity: Int, seed: UInt64)

    /// The maximum total weight.
    var capacity: Int { get }
    /// The total weight of the entries, without pinned ones.
    var weight: Int { get }

    /// Whether the policy uses deadlines.
    ///
    /// If not, a new value with the weight of the old one is reported as a hit instead of an update.
    var heedsDeadlines: Bool { get }

    /// Adds an entry.
    ///
    /// - Parameters:
    ///   - entry: The entry, whose slot is free.
    ///   - evicted: Gets the slots of evicted entries, which are removed already. The new entry may be one of them.
    mutating func insert(_ entry: EvictionEntry, evicted: inout [Int32])

    /// Records that an entry was read, or replaced by a caller.
    mutating func hit(_ slot: Int32)

    /// Records reads in their order.
    mutating func hits(_ slots: ContiguousArray<Int32>)

    /// Records a new value with another weight or deadline.
    ///
    /// - Parameters:
    ///   - entry: The entry, in its present slot.
    ///   - evicted: Gets the slots of evicted entries.
    mutating func update(_ entry: EvictionEntry, evicted: inout [Int32])

    /// Removes an entry that has expired or was invalidated.
    mutating func remove(_ slot: Int32)
}

extension EvictionPolicy {
    /// `true`, which is correct for every policy.
    public var heedsDeadlines: Bool { true }

    /// Records the reads one by one.
    public mutating func hits(_ slots: ContiguousArray<Int32>) { for slot in slots { self.hit(slot) } }
}

/// An eviction policy by name.
///
/// While several processors read a large cache and no entry is added, the policy gets a sample of the hits, down to one
/// in 128.
public struct Eviction: Sendable {
    /// The name, such as `adaptive`.
    public let name: String
    private let makePolicies: @Sendable (_ capacities: [Int], _ seed: () -> UInt64) -> [any EvictionPolicy]

    /// Creates a policy of your own.
    ///
    /// - Parameters:
    ///   - name: The name.
    ///   - makePolicy: Creates the policy of a shard of the memory from its capacity and a seed.
    public init(
        name: String,
        makePolicy: @escaping @Sendable (_ capacity: Int, _ seed: UInt64) -> any EvictionPolicy
    ) {
        self.name = name
        self.makePolicies = { capacities, seed in capacities.map { makePolicy($0, seed()) } }
    }

    private init(
        name: String,
        makePolicies: @escaping @Sendable (_ capacities: [Int], _ seed: () -> UInt64) -> [any EvictionPolicy]
    ) {
        self.name = name
        self.makePolicies = makePolicies
    }

    /// W-TinyLFU with an adaptive window; the default.
    public static let adaptive = Eviction(name: "adaptive", makePolicies: TinyLFUPolicy.forShards)
    /// Evicts the least recently used entry.
    public static let lru = Eviction(name: "lru") { LRUPolicy(capacity: $0, seed: $1) }
    /// Evicts the least frequently used entry.
    ///
    /// Frequencies decay.
    public static let lfu = Eviction(name: "lfu") { LFUPolicy(capacity: $0, seed: $1) }
    /// Evicts the oldest entry.
    public static let fifo = Eviction(name: "fifo") { FIFOPolicy(capacity: $0, seed: $1) }
    /// SIEVE.
    public static let sieve = Eviction(name: "sieve") { SIEVEPolicy(capacity: $0, seed: $1) }
    /// S3-FIFO.
    public static let s3fifo = Eviction(name: "s3fifo") { S3FIFOPolicy(capacity: $0, seed: $1) }
    /// Evicts the entry that expires first.
    public static let expiry = Eviction(name: "expiry") { ExpiryPolicy(capacity: $0, seed: $1) }
    /// Evicts by weight and frequency (GDSF).
    public static let sizeAware = Eviction(name: "size") { SizeAwarePolicy(capacity: $0, seed: $1) }

    /// All policies of this library.
    public static let all: [Eviction] = [.adaptive, .lru, .lfu, .fifo, .sieve, .s3fifo, .expiry, .sizeAware]

    /// Creates the policies of all shards of one memory.
    ///
    /// - Parameters:
    ///   - capacities: The capacity of each shard.
    ///   - seed: Returns a seed for each shard.
    /// - Returns: The policies, in the same order.
    package func policies(_ capacities: [Int], seed: () -> UInt64) -> [any EvictionPolicy] {
        self.makePolicies(capacities, seed)
    }
}
