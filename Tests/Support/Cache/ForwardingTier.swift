// SPDX-License-Identifier: Apache-2.0

package import HoldfastCache

/// A user's tier that forwards only the calls that every tier must have.
package struct ForwardingTier: CacheTier {
    /// Runs before each read.
    package var beforeRead: @Sendable () async throws -> Void = {}
    /// Runs before each write, with its namespace.
    package var beforeWrite: @Sendable (String) async throws -> Void = { _ in }
    /// Runs after each write, with its namespace. If it throws, the reply is lost.
    package var afterWrite: @Sendable (String) async throws -> Void = { _ in }
    /// Runs before each removal.
    package var beforeRemoval: @Sendable () async throws -> Void = {}
    /// Runs after each removal. If it throws, the reply is lost.
    package var afterRemoval: @Sendable () async throws -> Void = {}
    /// Runs before each invalidation.
    package var beforeInvalidation: @Sendable () async throws -> Void = {}
    /// Whether `run()` is forwarded; a second service must not run the same tier.
    package var runsInner = true
    package var timeUncertainty: Duration
    private let inner: any CacheTier
    private let namesInner: Bool

    package init(inner: any CacheTier, namesInner: Bool = true) {
        self.inner = inner
        self.namesInner = namesInner
        self.timeUncertainty = namesInner ? inner.timeUncertainty : .zero
    }

    package var name: String { "forwarding" }
    package var wrapped: [any CacheTier] { self.namesInner ? [self.inner] : [] }

    package func run() async throws { if self.runsInner { try await self.inner.run() } }

    package func read(_ keys: [String], in namespace: String) async throws -> TierReading {
        try await self.beforeRead()
        return try await self.inner.read(keys, in: namespace)
    }

    package func write(_ writes: [TierWrite], in namespace: String) async throws -> [TierWriteReply] {
        try await self.beforeWrite(namespace)
        let replies = try await self.inner.write(writes, in: namespace)
        try await self.afterWrite(namespace)
        return replies
    }

    package func remove(_ keys: [String], in namespace: String, keepFor: Duration) async throws -> [UInt64] {
        try await self.beforeRemoval()
        let versions = try await self.inner.remove(keys, in: namespace, keepFor: keepFor)
        try await self.afterRemoval()
        return versions
    }

    package func invalidate(_ scope: InvalidationScope, in namespace: String, keepFor: Duration) async throws -> UInt64
    {
        try await self.beforeInvalidation()
        return try await self.inner.invalidate(scope, in: namespace, keepFor: keepFor)
    }

    package func marks(of tags: [String], in namespace: String) async throws -> [UInt64] {
        try await self.inner.marks(of: tags, in: namespace)
    }

    package func keys(in namespace: String, prefix: String, after cursor: String?) async throws -> TierKeyPage {
        try await self.inner.keys(in: namespace, prefix: prefix, after: cursor)
    }
}
