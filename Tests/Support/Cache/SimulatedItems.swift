// SPDX-License-Identifier: Apache-2.0

import HoldfastCache
import HoldfastKeyValue
import HoldfastTesting
import Synchronization

/// A server that can compare and swap, in virtual time.
final class SimulatedItems: Sendable {
    /// What a replica has.
    struct Contents {
        fileprivate var items: [String: (value: [UInt8], revision: Int, writtenAt: Duration)] = [:]
        fileprivate var keptSince = Duration.zero
    }

    private struct State {
        var contents = Contents()
        var lastRevision = 0
        var rollbacks = 0
        /// Commands that are still on their way.
        var late: [KeyValueSwap] = []
    }

    private let clock: ManualClock
    private let state = Mutex(State())

    init(clock: ManualClock) { self.clock = clock }

    var time: Duration { .seconds(1_800_000_000) + self.clock.elapsed }
    var contents: Contents { self.state.withLock { $0.contents } }
    var rollbacks: Int { self.state.withLock { $0.rollbacks } }

    func get(_ names: [String]) -> [KeyValueItem] {
        let items = self.contents.items
        return names.map { name in
            KeyValueItem(
                name: name,
                value: items[name]?.value[...] ?? [],
                revision: items[name].map { Array("\($0.revision)".utf8) }
            )
        }
    }

    func swap(_ swap: KeyValueSwap) -> Bool {
        guard self.get([swap.item.name])[0].revision == swap.item.revision else { return false }
        self.state.withLock { state in
            state.lastRevision += 1
            state.contents.items[swap.item.name] = (swap.value, state.lastRevision, self.time)
        }
        return true
    }

    // MARK: - Faults

    func holdBack(_ swaps: [KeyValueSwap]) { self.state.withLock { $0.late += swaps } }

    /// Carries out the commands that were held back.
    func deliver() {
        let late = self.state.withLock { state in
            defer { state.late = [] }
            return state.late
        }
        for swap in late { _ = self.swap(swap) }
    }

    /// Drops the item that was written first.
    func evict() {
        self.state.withLock { state in
            guard let (name, item) = state.contents.items.min(by: { $0.value.revision < $1.value.revision }) else {
                return
            }
            state.contents.items[name] = nil
            state.contents.keptSince = item.writtenAt + .microseconds(1)
        }
    }

    /// Goes on with the contents of a replica, or empty; commands for the old server never arrive.
    func failOver(to replica: Contents?) {
        self.state.withLock { state in
            (state.contents, state.late) = (replica ?? Contents(), [])
            if replica != nil { state.rollbacks += 1 }
        }
    }
}

/// The client of one process for ``SimulatedItems``.
private final class LinkedItems: KeyValueStore {
    private let server: SimulatedItems
    private let link: Link
    /// The rollbacks of the server at the first and at the last read.
    private let seen = Mutex<(first: Int, last: Int)?>(nil)

    init(_ server: SimulatedItems, link: Link) { (self.server, self.link) = (server, link) }

    var timeResolution: Duration { .milliseconds(1) }
    var rollbacks: Int { self.seen.withLock { $0.map { $0.last - $0.first } ?? 0 } }

    func time() async throws -> Duration { try await self.link.call { self.server.time } }

    func keptSince() async throws -> Duration { try await self.link.call { self.server.contents.keptSince } }

    func get(_ names: [String]) async throws -> [KeyValueItem] {
        try await self.link.call {
            let rollbacks = self.server.rollbacks
            self.seen.withLock { $0 = ($0?.first ?? rollbacks, rollbacks) }
            return self.server.get(names)
        }
    }

    func swap(_ swaps: [KeyValueSwap]) async throws -> [Bool] {
        guard !swaps.isEmpty else { return [] }
        if self.link.condition == .holdsChanges {
            self.server.holdBack(swaps)
            try await self.link.timeOut()
        }
        return try await self.link.call { swaps.map(self.server.swap) }
    }

    func scan(prefix: String, after cursor: String?) async throws -> (items: [KeyValueItem], next: String?) {
        try await self.link.call {
            (self.server.get(self.server.contents.items.keys.filter { $0.hasPrefix(prefix) }), nil)
        }
    }
}

/// The code that the tiers of PostgreSQL, NATS and Hazelcast share, on a simulated server.
struct SimulatedKeyValueTier: CacheTier {
    private let tier: KeyValueTier
    let keepsLoadLocks: Bool

    init(_ server: SimulatedItems, link: Link, clock: ManualClock, keepsLoadLocks: Bool, keepsTombstones: Bool = false)
    {
        self.tier = KeyValueTier(
            LinkedItems(server, link: link),
            clock: ServerClock(following: clock, pauses: clock),
            keepsTombstones: keepsTombstones
        )
        self.keepsLoadLocks = keepsLoadLocks
    }

    var name: String { "key-value" }
    var timeout: Duration? { Link.timeout }

    func run() {}

    func read(_ keys: [String], in namespace: String) async throws -> TierReading {
        try await self.tier.read(keys, in: namespace)
    }

    func write(_ writes: [TierWrite], in namespace: String) async throws -> [TierWriteReply] {
        try await self.tier.write(writes, in: namespace)
    }

    func remove(_ keys: [String], in namespace: String, keepFor: Duration) async throws -> [UInt64] {
        try await self.tier.remove(keys, in: namespace, keepFor: keepFor)
    }

    func invalidate(_ scope: InvalidationScope, in namespace: String, keepFor: Duration) async throws -> UInt64 {
        try await self.tier.invalidate(scope, in: namespace, keepFor: keepFor)
    }

    func marks(of tags: [String], in namespace: String) async throws -> [UInt64] {
        try await self.tier.marks(of: tags, in: namespace)
    }

    func keys(in namespace: String, prefix: String, after cursor: String?) async throws -> TierKeyPage {
        try await self.tier.keys(in: namespace, prefix: prefix, after: cursor)
    }
}
