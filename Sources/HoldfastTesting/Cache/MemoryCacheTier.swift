// SPDX-License-Identifier: Apache-2.0

public import HoldfastCore
public import HoldfastTiers
import Synchronization

/// A shared tier in memory for tests of caches, which can simulate faults.
///
/// It meets the whole contract of a tier.
///
/// ```swift
/// let tier = MemoryCacheTier()
/// tier.fault = .fail            // from now on, as if the server were down
/// #expect(try await cache.value(for: "a") { … } == …)
/// tier.fault = .none
/// ```
///
/// Several caches that share a tier behave like several processes with one server. With a `ManualClock`, the test
/// determines when entries expire.
public final class MemoryCacheTier: CacheTier {
    /// The number of calls, including those that failed.
    public struct Counts: Sendable, Hashable {
        /// Calls of ``MemoryCacheTier/read(_:in:)``.
        public var reads = 0
        /// Calls of ``MemoryCacheTier/write(_:in:)``.
        public var writes = 0
        /// Calls of ``MemoryCacheTier/remove(_:in:keepFor:)``.
        public var removals = 0
        /// Calls of ``MemoryCacheTier/invalidate(_:in:keepFor:)``.
        public var invalidations = 0
    }

    /// The name of the tier in messages.
    public let name: String
    package let tier: MemoryTier

    /// It evicts only what a test tells it to, so it takes the records of idempotency keys.
    public var traits: TierTraits { TierTraits(server: self) { $0.retention = self.tier } }

    private let gate: FaultGate
    private let calls = Mutex(Counts())

    /// Creates an empty tier.
    ///
    /// - Parameters:
    ///   - name: The name of the tier in messages.
    ///   - clock: The clock that measures times to live.
    public init(name: String = "memory", clock: any LeaseClock = ContinuousClock()) {
        self.name = name
        self.tier = MemoryTier(maximumSize: .max, clock: clock)
        self.gate = FaultGate("the memory tier", clock: clock)
    }

    /// The current fault.
    public var fault: CacheFault {
        get { self.gate.fault }
        set { self.gate.fault = newValue }
    }

    /// The number of calls so far.
    public var counts: Counts { self.calls.withLock { $0 } }

    /// Removes all entries, tombstones and generations, like a server that restarts without its data.
    public func forget() { self.tier.forget() }

    /// Drops the entry of a key, like a server that needs room; loads that have begun before are not stored.
    public func evict(_ key: String, in namespace: String) { self.tier.evict(key, in: namespace) }

    // MARK: - CacheTier

    /// Returns at once.
    ///
    /// The tier has no background work.
    public func run() async throws {}

    /// See `CacheTier`.
    public func read(_ keys: [String], in namespace: String) async throws -> TierReading {
        self.calls.withLock { $0.reads += 1 }
        return try await self.gate.pass { try self.tier.read(keys, in: namespace) }
    }

    /// See `CacheTier`.
    public func write(_ writes: [TierWrite], in namespace: String) async throws -> [TierWriteReply] {
        self.calls.withLock { $0.writes += 1 }
        return try await self.gate.pass { try self.tier.write(writes, in: namespace) }
    }

    /// See `CacheTier`.
    public func remove(_ keys: [String], in namespace: String, keepFor: Duration) async throws -> [UInt64] {
        self.calls.withLock { $0.removals += 1 }
        return try await self.gate.pass { try self.tier.remove(keys, in: namespace, keepFor: keepFor) }
    }

    /// See `CacheTier`.
    public func invalidate(
        _ scope: InvalidationScope,
        in namespace: String,
        keepFor: Duration
    ) async throws -> UInt64 {
        self.calls.withLock { $0.invalidations += 1 }
        return try await self.gate.pass { try self.tier.invalidate(scope, in: namespace, keepFor: keepFor) }
    }

    /// See `CacheTier`.
    public func marks(of tags: [String], in namespace: String) async throws -> [UInt64] {
        try await self.gate.pass { try self.tier.marks(of: tags, in: namespace) }
    }

    /// See `CacheTier`.
    public func keys(in namespace: String, prefix: String, after cursor: String?) async throws -> TierKeyPage {
        try await self.gate.pass { try self.tier.keys(in: namespace, prefix: prefix, after: cursor) }
    }
}
