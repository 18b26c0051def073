// SPDX-License-Identifier: Apache-2.0

#if Encryption
import Holdfast
import HoldfastCache
import HoldfastCore
import HoldfastTestSupport
import HoldfastTesting
import Synchronization

/// A tier, a bus and a lock store that remember all that processes have sent to them.
final class Outside: CacheTier, CacheBus, LockObserver {
    /// A process with the shared cache `sessions`.
    struct Process: Sendable {
        let caches: CacheService
        let sessions: SharedCache<String, String>

        /// Reads a key, for which the source has a value.
        func read(_ key: String, source: String, tags: Set<String> = []) async throws -> String {
            try await self.sessions.value(for: key) { context in
                context.tags = tags
                return source
            }
        }
    }

    let name = "outside"
    let clock: ManualClock
    let tier: MemoryCacheTier
    let bus: MemoryCacheBus
    private let server: SimulatedServer
    private let sent = Mutex<[String]>([])
    private let tasks = Mutex<[Task<Void, any Error>]>([])

    private init(clock: ManualClock) {
        self.clock = clock
        self.tier = MemoryCacheTier(clock: clock)
        self.bus = MemoryCacheBus(clock: clock)
        self.server = SimulatedServer(clock: clock)
    }

    /// Runs a test on a virtual clock, and then ends its processes.
    static func run(_ body: @escaping @Sendable (Outside) async throws -> Void) throws {
        try simulate { clock in
            let outside = Outside(clock: clock)
            try await body(outside)
            let tasks = outside.tasks.withLock { $0 }
            for task in tasks { task.cancel() }
            for task in tasks { _ = await task.result }
        }
    }

    func start(
        with keys: (any CacheEncryption)?,
        hasBus: Bool = true,
        configure: (inout CacheConfiguration<String, String>) -> Void = { _ in }
    ) async throws -> Process {
        let locks = try LockService(store: self.server.connect(), observer: self, clock: self.clock)
        let caches = try CacheService(tier: self, bus: hasBus ? self : nil, locks: locks, clock: self.clock)
        let sessions = try caches.sharedCache("sessions", of: String.self, keyedBy: String.self) {
            $0.encryption = keys
            $0.options.timeToLive = .seconds(86_400)
            configure(&$0)
        }
        self.spawn { try await locks.run() }
        self.spawn { try await caches.run() }
        try await self.clock.settle()
        return Process(caches: caches, sessions: sessions)
    }

    func spawn(_ work: @escaping @Sendable () async throws -> Void) {
        let task = Task.simulated { try await work() }
        self.tasks.withLock { $0.append(task) }
    }

    func wait(seconds: Int = 0) async throws {
        try await self.clock.sleep(for: .seconds(seconds) + .milliseconds(10))
    }

    /// What was sent with a text in it.
    func sent(with text: String) -> [String] { self.sent.withLock { $0.filter { $0.contains(text) } } }

    private func note(_ texts: [String]) { self.sent.withLock { $0 += texts } }

    private static func text(of bytes: [UInt8]) -> String {
        String(decoding: bytes.map { (0x20..<0x7F).contains($0) ? $0 : 0x2E }, as: UTF8.self)
    }

    func run() async throws {}

    func read(_ keys: [String], in namespace: String) async throws -> TierReading {
        self.note(keys)
        return try await self.tier.read(keys, in: namespace)
    }

    func write(_ writes: [TierWrite], in namespace: String) async throws -> [TierWriteReply] {
        self.note(writes.map { "\($0.key) \(Self.text(of: $0.payload))" })
        return try await self.tier.write(writes, in: namespace)
    }

    func remove(_ keys: [String], in namespace: String, keepFor: Duration) async throws -> [UInt64] {
        self.note(keys)
        return try await self.tier.remove(keys, in: namespace, keepFor: keepFor)
    }

    func invalidate(_ scope: InvalidationScope, in namespace: String, keepFor: Duration) async throws -> UInt64 {
        self.note(["\(scope)"])
        return try await self.tier.invalidate(scope, in: namespace, keepFor: keepFor)
    }

    func marks(of tags: [String], in namespace: String) async throws -> [UInt64] {
        self.note(tags)
        return try await self.tier.marks(of: tags, in: namespace)
    }

    func keys(in namespace: String, prefix: String, after cursor: String?) async throws -> TierKeyPage {
        self.note([prefix])
        return try await self.tier.keys(in: namespace, prefix: prefix, after: cursor)
    }

    func publish(_ message: [UInt8]) async throws {
        self.note([Self.text(of: message)])
        try await self.bus.publish(message)
    }

    func subscribe(_ onEvent: @escaping @Sendable (CacheBusEvent) -> Void) -> SignalSubscription {
        self.bus.subscribe(onEvent)
    }

    func observe(_ event: LockEvent) {
        if case .acquired(let acquisition) = event { self.note([acquisition.grant.resource.name]) }
    }
}
#endif
