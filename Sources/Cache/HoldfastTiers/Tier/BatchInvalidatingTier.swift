// SPDX-License-Identifier: Apache-2.0

import HoldfastCore

/// A tier that takes several invalidations in the round trips of one.
package protocol BatchInvalidatingTier: CacheTier {
    /// The most invalidations for one call; the commands of callers wait behind one such call of each cache.
    var maximumInvalidations: Int { get }

    /// Invalidates scopes in their order, each as ``CacheTier/invalidate(_:in:keepFor:)`` does.
    ///
    /// - Returns: The generation of each.
    func invalidate(all scopes: [InvalidationScope], in namespace: String, keepFor: Duration) async throws -> [UInt64]
}

extension CacheTier {
    /// How many invalidations of a cache are in flight if each needs a call.
    private static var concurrentInvalidations: Int { 32 }

    /// Divides invalidations into batches that take one call each, and sends them until `send` returns `false`.
    ///
    /// - Returns: Whether it never did.
    @discardableResult
    package func forEachBatch(
        of scopes: [InvalidationScope],
        send: @escaping @Sendable ([InvalidationScope]) async -> Bool
    ) async -> Bool {
        let size = self.traits.batches?.maximumInvalidations
        for round in scopes.chunked(by: size ?? Self.concurrentInvalidations) {
            let goesOn = await withTaskGroup(of: Bool.self) { group in
                for batch in round.chunked(by: size ?? 1) { group.addTask { await send(batch) } }
                return await group.allSatisfy { $0 }
            }
            guard goesOn else { return false }
        }
        return true
    }

    /// Invalidates a batch of a cache, and returns the generation of each scope.
    package func invalidate(batch: [InvalidationScope], in namespace: String) async throws -> [UInt64] {
        if batch.count > 1, let tier = self.traits.batches {
            return try await tier.invalidate(all: batch, in: namespace, keepFor: CacheLimits.markLife)
        }
        var generations: [UInt64] = []
        for scope in batch {
            generations.append(try await self.invalidate(scope, in: namespace, keepFor: CacheLimits.markLife))
        }
        return generations
    }
}
