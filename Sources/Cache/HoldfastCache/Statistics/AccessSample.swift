// SPDX-License-Identifier: Apache-2.0

import HoldfastCore
import Synchronization

/// A sample of the reads of a cache.
///
/// Simulated caches with the policy of the real one see a random sample of all *keys*, and their capacity is reduced in
/// the same proportion. Source: Waldspurger, Saemundsson, Ahmad, Park, "Cache Modeling and Optimization using Miniature
/// Simulations", USENIX ATC 2017. Frequent keys are found in a sample of all *reads*.
final class AccessSample<Key: Hashable & Sendable>: Sendable {
    private struct State: Sendable {
        var simulations: [any AccessSimulation]
        /// The hashes of the keys in the sample, and whether each was read more than once.
        var keys: [UInt64: Bool] = [:]
        /// The keys with higher hashes are left out of ``keys``.
        var highestKey: UInt64
        var frequent = FrequentKeys<Key>(capacity: AccessSample.mostCounters)
    }

    /// The capacities of the simulations, as multiples of the real one.
    private static var factors: [Double] { [0.25, 0.5, 1, 2, 4, 8] }
    /// The capacity that the simulation of the present size should have.
    private static var simulatedCapacity: Double { 2000 }
    /// The number of keys that are remembered, and that of counters.
    private static var mostKeys: Int { 1 << 16 }
    private static var mostCounters: Int { 1000 }
    /// One of so many reads is counted by key.
    private static var readsPerCount: Int { 8 }
    /// The count below which a key may be frequent by chance.
    private static var leastCount: Int { 20 }
    private static var hotShare: Double { 0.01 }
    private static var mostHotKeys: Int { 10 }

    private let reads = Atomic(0)
    /// The keys with higher hashes are not simulated.
    private let highest: UInt64
    private let state: Mutex<State>

    /// Creates a sample.
    ///
    /// - Parameters:
    ///   - capacity: The number of entries that the cache has room for.
    ///   - eviction: The policy of the cache.
    init(capacity: Int, eviction: Eviction) {
        let rate = min(1, Self.simulatedCapacity / Double(capacity))
        self.highest = rate < 1 ? UInt64(rate * Double(UInt64.max)) : .max
        let simulations = Self.factors.flatMap { factor in
            eviction.policies([max(1, Int(Double(capacity) * rate * factor))], seed: { 42 }).map { Self.simulation($0) }
        }
        self.state = Mutex(State(simulations: simulations, highestKey: self.highest))
    }

    private static func simulation(_ policy: some EvictionPolicy) -> any AccessSimulation { TraceSimulator(policy) }

    /// Records a read.
    func record(_ key: Key, hash: UInt64) {
        let number = self.reads.add(1, ordering: .relaxed).newValue
        let mixed = PlacementHash.mixed(hash)
        // Spread, so that a loop over all keys has each of them counted.
        let isCounted = PlacementHash.mixed(UInt64(number)) % UInt64(Self.readsPerCount) == 0
        guard isCounted || mixed <= self.highest else { return }
        self.state.withLock { state in
            if isCounted { state.frequent.count(key) }
            guard mixed <= self.highest else { return }
            for index in state.simulations.indices { state.simulations[index].access(TraceRequest(key: mixed)) }
            guard mixed <= state.highestKey else { return }
            state.keys[mixed] = state.keys[mixed] != nil
            if state.keys.count > Self.mostKeys {
                state.highestKey /= 2
                let highest = state.highestKey
                state.keys = state.keys.filter { $0.key <= highest }
            }
        }
    }

    /// The result.
    var patterns: AccessPatterns<Key> {
        let reads = self.reads.load(ordering: .relaxed)
        return self.state.withLock { state in
            let rate = Double(state.highestKey) / Double(UInt64.max)
            let counted = Double(max(1, reads / Self.readsPerCount))
            // A counter is too low by a thousandth of all counted reads at most.
            let hot = state.frequent.counts.filter { $0.value >= Self.leastCount }
                .map { AccessPatterns.HotKey(key: $0, share: min(1, Double($1) / counted)) }
            return AccessPatterns(
                reads: reads,
                keys: Int(Double(state.keys.count) / rate),
                singleReads: state.keys.isEmpty
                    ? 0 : Double(state.keys.count { !$0.value }) / Double(state.keys.count),
                hotKeys: Array(
                    hot.filter { $0.share > Self.hotShare }.sorted { $0.share > $1.share }.prefix(Self.mostHotKeys)
                ),
                hitRatios: zip(Self.factors, state.simulations).map {
                    AccessPatterns.Estimate(factor: $0, hitRatio: $1.hitRatio)
                }
            )
        }
    }
}

/// A simulated cache with any policy.
protocol AccessSimulation: Sendable {
    var hitRatio: Double { get }

    mutating func access(_ request: TraceRequest)
}

extension TraceSimulator: AccessSimulation {}
