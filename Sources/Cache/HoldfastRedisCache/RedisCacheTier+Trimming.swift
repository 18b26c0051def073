// SPDX-License-Identifier: Apache-2.0

import HoldfastCore
import HoldfastRedisClient
import HoldfastTiers

/// The keys of tags do not simply expire early, because the lowest generation of all tags has to rise with that.
extension RedisCacheTier: TagTrimmingTier {
    /// The number of tags in one script.
    private static let trimmedAtOnce = 256

    package func trimTags(in namespace: String, olderThan age: Duration, keepingAtMost count: Int) async throws
        -> Duration?
    {
        let names = self.keys(namespace)
        return try await withCacheErrors(prefix: self.prefix) { () async throws(LockError) -> Duration? in
            guard let first = try await self.oldestTags(1, of: names).first else { return nil }
            guard let size = try await self.client.run(["ZCARD", names.invalidatedTags], on: .slot(names.slot)).number
            else { throw CacheFailure.unreadable }
            let time = try await self.client.run(["TIME"], on: .slot(names.slot)).clock()
            // Generations are times of the server.
            let cutoff = Duration.microseconds(time) - age
            let wait = .microseconds(first.generation) - cutoff
            guard wait <= .zero || size > count else { return wait }
            let due = try await self.oldestTags(Self.trimmedAtOnce, of: names).enumerated()
                .prefix { $0.offset + count < size || .microseconds($0.element.generation) <= cutoff }.map(\.element)
            guard let last = due.last else { return .zero }
            let reply = try await self.client.run(
                CacheScripts.trim,
                keys: [names.generations, names.index, names.invalidatedTags] + due.flatMap { names.tag($0.tag) },
                arguments: [String(last.generation)] + due.map(\.tag)
            )
            // What has become due meanwhile waits for the next sweep.
            return reply != .integer(1) ? nil : due.count == Self.trimmedAtOnce ? .zero : .milliseconds(1)
        }
    }

    private func oldestTags(_ count: Int, of names: CacheKeys) async throws(LockError) -> [(
        tag: String, generation: UInt64
    )] {
        let command = ["ZRANGE", names.invalidatedTags, "0", String(count - 1), "WITHSCORES"]
        let parts = try await self.client.run(command, on: .slot(names.slot)).elements ?? []
        return try parts.chunked(by: 2).map { pair throws(LockError) in
            guard pair.count == 2, case .string(let bytes) = pair[0],
                let tag = String(validating: bytes, as: UTF8.self),
                let generation = pair[1].text.flatMap({ Double($0) }).flatMap({ UInt64(exactly: $0) })
            else { throw CacheFailure.unreadable }
            return (tag, generation)
        }
    }
}
