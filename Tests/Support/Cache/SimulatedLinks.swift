// SPDX-License-Identifier: Apache-2.0

import HoldfastCache
import HoldfastCore
import HoldfastTesting
import Synchronization

/// The way from one run of a simulated process to a server, with delays and outages.
final class Link: Sendable {
    /// What becomes of calls.
    enum Condition: CaseIterable {
        case works, refuses, isSilent, losesReplies
        /// Reads work. Changes of a key-value store time out, and arrive later.
        case holdsChanges
    }

    static let timeout = Duration.milliseconds(200)
    private static let failure = CacheError(.tierUnavailable, "the server does not respond")

    private let clock: ManualClock
    private let state: Mutex<(condition: Condition, generator: SeededGenerator)>

    init(_ simulation: Simulation) {
        self.clock = simulation.clock
        self.state = Mutex((.works, simulation.makeGenerator()))
    }

    var condition: Condition {
        get { self.state.withLock { $0.condition } }
        set { self.state.withLock { $0.condition = newValue } }
    }

    func call<Reply>(_ call: () async throws -> Reply) async throws -> Reply {
        try await self.travel()
        let condition = self.condition
        if condition == .isSilent { try await self.timeOut() }
        guard condition != .refuses else { throw Self.failure }
        let reply = try await call()
        try await self.travel()
        guard condition != .losesReplies else { throw Self.failure }
        return reply
    }

    func timeOut() async throws {
        try await self.clock.sleep(for: Self.timeout)
        throw Self.failure
    }

    private func travel() async throws {
        try await self.clock.sleep(for: self.state.withLock { $0.generator.duration(in: .zero ... .milliseconds(5)) })
    }
}

/// A tier behind a link.
struct LinkedTier: TagTrimmingTier {
    let tier: MemoryCacheTier
    let link: Link
    let keepsLoadLocks: Bool
    /// A planted bug: a tag that was trimmed counts as never invalidated.
    let losesTrimmedTags: Bool

    var name: String { self.tier.name }
    var traits: TierTraits {
        var traits = TierTraits(server: self) { $0.trimmer = self }
        traits.readsVersions = true
        return traits
    }
    var timeout: Duration? { Link.timeout }

    func run() {}

    func read(_ keys: [String], in namespace: String) async throws -> TierReading {
        try await self.link.call { try await self.tier.read(keys, in: namespace) }
    }

    func write(_ writes: [TierWrite], in namespace: String) async throws -> [TierWriteReply] {
        try await self.link.call { try await self.tier.write(writes, in: namespace) }
    }

    func remove(_ keys: [String], in namespace: String, keepFor: Duration) async throws -> [UInt64] {
        try await self.link.call { try await self.tier.remove(keys, in: namespace, keepFor: keepFor) }
    }

    func invalidate(_ scope: InvalidationScope, in namespace: String, keepFor: Duration) async throws -> UInt64 {
        try await self.link.call { try await self.tier.invalidate(scope, in: namespace, keepFor: keepFor) }
    }

    func marks(of tags: [String], in namespace: String) async throws -> [UInt64] {
        let found = try await self.link.call { try await self.tier.marks(of: tags + ["unused"], in: namespace) }
        return found.dropLast().map { self.losesTrimmedTags && $0 == found.last ? 0 : $0 }
    }

    func trimTags(in namespace: String, olderThan age: Duration, keepingAtMost count: Int) async throws -> Duration? {
        try await self.link.call { self.tier.tier.trimTags(in: namespace, olderThan: age, keepingAtMost: count) }
    }

    func keys(in namespace: String, prefix: String, after cursor: String?) async throws -> TierKeyPage {
        try await self.link.call { try await self.tier.keys(in: namespace, prefix: prefix, after: cursor) }
    }
}

/// A bus behind a link, for one subscriber.
final class LinkedBus: CacheBus {
    private let bus: MemoryCacheBus
    private let link: Link
    private let subscriber = Mutex<(@Sendable (CacheBusEvent) -> Void)?>(nil)

    init(_ bus: MemoryCacheBus, link: Link) { (self.bus, self.link) = (bus, link) }

    func set(_ condition: Link.Condition) {
        guard condition != self.link.condition else { return }
        self.link.condition = condition
        self.subscriber.withLock { $0 }?(condition == .works ? .listening : .interrupted)
    }

    func run() {}

    func publish(_ message: [UInt8]) async throws { try await self.link.call { try await self.bus.publish(message) } }

    func subscribe(_ onEvent: @escaping @Sendable (CacheBusEvent) -> Void) -> SignalSubscription {
        self.subscriber.withLock { $0 = onEvent }
        return self.bus.subscribe { if self.link.condition == .works { onEvent($0) } }
    }
}
