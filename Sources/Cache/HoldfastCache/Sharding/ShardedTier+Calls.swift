// SPDX-License-Identifier: Apache-2.0

/// One of several servers is down, and the rest of the tier still works.
///
/// It is the cause of an error with code ``CacheError/Code/tierUnavailable``, which does not count as an outage of the
/// tier.
struct ShardOutage: Error {
    /// The error of the shard; `nil` if it was not called, because earlier calls have failed.
    let cause: (any Error)?
}

extension CacheError {
    /// Whether one of several servers is unavailable.
    var isOutageOfOneServer: Bool { self.code == .tierUnavailable && !self.isTierOutage }

    /// Whether the whole tier is unavailable, and not only one of its shards.
    package var isTierOutage: Bool { self.code == .tierUnavailable && !(self.underlying is ShardOutage) }
}

/// Calls of one or several shards.
extension ShardedTier {
    /// The reply of one shard.
    struct Answer<Reply: Sendable>: Sendable {
        let place: Int
        let result: Result<Reply, any Error>
    }

    /// Calls a shard, unless it is known to be down.
    ///
    /// - Parameters:
    ///   - place: The place of the shard in the list.
    ///   - body: Calls its tier.
    /// - Returns: The reply.
    /// - Throws: The error of the call. If the shard is down, and is not the first one, its cause is a ``ShardOutage``.
    func call<Reply: Sendable>(
        _ place: Int,
        _ body: (any CacheTier) async throws -> Reply
    ) async throws -> Reply {
        let tier = self.shards[place].tier
        guard place > 0 else { return try await body(tier) }
        return try await self.breakers.call(place) { try await body(tier) }
    }

    /// Calls several shards at the same time.
    ///
    /// - Parameters:
    ///   - places: The places of the shards in the list.
    ///   - body: Calls the tier of the shard at a place.
    /// - Returns: The reply or the error of each, by place.
    func callAll<Reply: Sendable>(
        _ places: some Collection<Int>,
        _ body: @escaping @Sendable (any CacheTier, Int) async throws -> Reply
    ) async -> [Int: Result<Reply, any Error>] {
        await withTaskGroup(of: Answer<Reply>.self) { group in
            for place in places {
                group.addTask {
                    do {
                        let reply = try await self.call(place) { try await body($0, place) }
                        return Answer(place: place, result: .success(reply))
                    } catch {
                        return Answer(place: place, result: .failure(error))
                    }
                }
            }
            return await group.reduce(into: [:]) { $0[$1.place] = $1.result }
        }
    }

    /// Returns the positions of the keys that each shard has, by place.
    func positions(of keys: [String], in namespace: String) -> [Int: [Int]] {
        Dictionary(grouping: keys.indices) { self.place(of: keys[$0], in: namespace) }
    }

    /// Sends each item to the shard of its key.
    ///
    /// - Parameters:
    ///   - items: The items.
    ///   - namespace: The namespace.
    ///   - key: The key of an item.
    ///   - body: Sends the items of one shard and returns a reply for each, in order.
    /// - Returns: A reply for each item, in order.
    /// - Throws: The error of the first shard in the list that has one, after all calls have ended.
    func collect<Item: Sendable, Reply: Sendable>(
        _ items: [Item],
        in namespace: String,
        keyedBy key: (Item) -> String,
        _ body: @escaping @Sendable (any CacheTier, [Item]) async throws -> [Reply]
    ) async throws -> [Reply] {
        let positions = self.positions(of: items.map(key), in: namespace)
        if positions.count == 1, let place = positions.keys.first {
            return try await self.call(place) { try await body($0, items) }
        }
        let results = await self.callAll(positions.keys) { tier, place in
            try await body(tier, (positions[place] ?? []).map { items[$0] })
        }
        var replies = [Reply?](repeating: nil, count: items.count)
        for (place, result) in results.sorted(by: { $0.key < $1.key }) {
            for (position, reply) in zip(positions[place] ?? [], try result.get()) { replies[position] = reply }
        }
        return replies.compactMap(\.self)
    }
}
