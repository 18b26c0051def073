// SPDX-License-Identifier: Apache-2.0

import HoldfastCore
package import HoldfastTiers

/// The arguments of one call of `CacheTier.invalidate`.
package struct Invalidation: Sendable {
    let scope: InvalidationScope
    let keepFor: Duration

    package init(_ scope: InvalidationScope, keepFor: Duration) {
        self.scope = scope
        self.keepFor = keepFor
    }
}

/// Combines the concurrent invalidations of a namespace into one write of its generation table.
///
/// All of them replace the same item, so of separate writes only one would succeed in each round. Each caller waits for
/// the write with its invalidation, so nothing is sent for a call that has ended.
package final class InvalidationBatcher: Sendable {
    /// Each namespace is a lane.
    private let writes = GroupCommit<[UInt8], [Invalidation], Result<[UInt64], any Error>>()

    package init() {}

    /// Stores an invalidation, together with those of other tasks.
    ///
    /// - Parameters:
    ///   - invalidation: The invalidation.
    ///   - namespace: The namespace.
    ///   - write: Stores invalidations of the namespace, and returns a generation for each.
    /// - Returns: The generation of the invalidation.
    /// - Throws: The error of `write`, which another task may have called.
    package func add(
        _ invalidation: Invalidation,
        in namespace: String,
        write: ([Invalidation]) async throws -> [UInt64]
    ) async throws -> UInt64 {
        try await self.add(all: [invalidation], in: namespace, write: write)[0]
    }

    /// Does the same for several invalidations, which stay in one write.
    func add(
        all invalidations: [Invalidation],
        in namespace: String,
        write: ([Invalidation]) async throws -> [UInt64]
    ) async throws -> [UInt64] {
        let lane = Array(namespace.utf8)
        if let reply = await self.writes.join(lane, with: invalidations) { return try reply.get() }
        var room = CacheLimits.maximumBatch - invalidations.count
        let followers = self.writes.takeFollowers(of: lane) { job in
            defer { room -= job.count }
            return room > 0
        }
        do {
            var generations = try await write(invalidations + followers.flatMap(\.job))[...]
            self.writes.passOn(lane)
            func take(_ count: Int) -> [UInt64] {
                defer { generations = generations.dropFirst(count) }
                return Array(generations.prefix(count))
            }
            let own = take(invalidations.count)
            for follower in followers { follower.finish(with: .success(take(follower.job.count))) }
            return own
        } catch {
            self.writes.putBack(followers, into: lane)
            // The others were not cancelled.
            if error is CancellationError {
                self.writes.passOn(lane)
            } else {
                self.writes.fail(lane, with: .failure(error))
            }
            throw error
        }
    }
}
