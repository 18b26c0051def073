// SPDX-License-Identifier: Apache-2.0

#if Hummingbird
import HoldfastCache

/// A tier whose calls of one kind do not return before a test lets them, so that the durable table lags behind.
struct PausingTier: VolatileTier {
    enum Call { case read, write }

    private let pausedCall: Call
    private let inner: any VolatileTier
    private let arrivals = AsyncStream.makeStream(of: Void.self)
    private let pause = AsyncStream.makeStream(of: Never.self)

    init(_ inner: any VolatileTier, after call: Call) {
        self.inner = inner
        self.pausedCall = call
    }

    var traits: TierTraits {
        var traits = TierTraits(server: self)
        traits.durability = self
        return traits
    }

    /// Waits until the tier has answered a call that is then paused.
    func waitForPause() async {
        for await _ in self.arrivals.stream { return }
    }

    /// Lets all calls return from now on.
    func resume() { self.pause.continuation.finish() }

    private func deliver<Reply>(_ reply: Reply, of call: Call) async -> Reply {
        guard call == self.pausedCall else { return reply }
        self.arrivals.continuation.yield()
        for await _ in self.pause.stream {}
        return reply
    }

    var name: String { "pausing" }

    func run() async throws { try await self.inner.run() }

    func existingDurableTable() async throws -> (any DurableTable)? { try await self.inner.existingDurableTable() }

    func durableTable(insisting: Bool) async throws -> (any DurableTable)? {
        try await self.inner.durableTable(insisting: insisting)
    }

    func read(_ keys: [String], in namespace: String) async throws -> TierReading {
        try await self.deliver(self.inner.read(keys, in: namespace), of: .read)
    }

    func write(_ writes: [TierWrite], in namespace: String) async throws -> [TierWriteReply] {
        try await self.deliver(self.inner.write(writes, in: namespace), of: .write)
    }

    func remove(_ keys: [String], in namespace: String, keepFor: Duration) async throws -> [UInt64] {
        try await self.inner.remove(keys, in: namespace, keepFor: keepFor)
    }

    func invalidate(_ scope: InvalidationScope, in namespace: String, keepFor: Duration) async throws -> UInt64 {
        try await self.inner.invalidate(scope, in: namespace, keepFor: keepFor)
    }

    func marks(of tags: [String], in namespace: String) async throws -> [UInt64] {
        try await self.inner.marks(of: tags, in: namespace)
    }

    func keys(in namespace: String, prefix: String, after cursor: String?) async throws -> TierKeyPage {
        try await self.inner.keys(in: namespace, prefix: prefix, after: cursor)
    }
}
#endif
