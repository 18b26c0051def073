// SPDX-License-Identifier: Apache-2.0

/// Calls of one or several shards.
extension ShardedTier {
    /// The reply of one shard.
    struct Answer<Reply: Sendable>: Sendable {
        let index: Int
        let result: Result<Reply, any Error>
    }

    /// Calls a shard, unless it is known to be down.
    ///
    /// - Parameters:
    ///   - index: The index of the shard in the list.
    ///   - body: Calls its tier.
    /// - Returns: The reply.
    /// - Throws: The error of the call. If the shard is down, and is not the first one, its cause is a ``ShardOutage``.
    func call<Reply: Sendable>(
        _ index: Int,
        _ body: (any CacheTier) async throws -> Reply
    ) async throws -> Reply {
        let tier = self.shards[index].tier
        guard index > 0 else { return try await body(tier) }
        return try await self.breakers.call(index) { try await body(tier) }
    }

    /// Calls several shards at the same time.
    ///
    /// - Parameters:
    ///   - indices: The indices of the shards in the list.
    ///   - body: Calls the tier of the shard at an index.
    /// - Returns: The reply or the error of each, by the index of the shard.
    package func callAll<Reply: Sendable>(
        _ indices: some Collection<Int>,
        _ body: @escaping @Sendable (any CacheTier, Int) async throws -> Reply
    ) async -> [Int: Result<Reply, any Error>] {
        await withTaskGroup(of: Answer<Reply>.self) { group in
            for index in indices {
                group.addTask {
                    do {
                        let reply = try await self.call(index) { try await body($0, index) }
                        return Answer(index: index, result: .success(reply))
                    } catch {
                        return Answer(index: index, result: .failure(error))
                    }
                }
            }
            return await group.reduce(into: [:]) { $0[$1.index] = $1.result }
        }
    }

    /// Returns the positions of the keys that each shard has, by the index of the shard.
    package func positions(of keys: [String], in namespace: String) -> [Int: [Int]] {
        Dictionary(grouping: keys.indices) { self.shardIndex(of: keys[$0], in: namespace) }
    }

    /// Sends each item to the shard of its key.
    ///
    /// - Parameters:
    ///   - items: The items.
    ///   - namespace: The namespace.
    ///   - key: The key of an item.
    ///   - body: Sends the items of the shard at an index, and returns a reply for each, in order.
    /// - Returns: A reply for each item, in order.
    /// - Throws: The error of the first shard in the list that has one, after all calls have ended.
    package func collect<Item: Sendable, Reply: Sendable>(
        _ items: [Item],
        in namespace: String,
        keyedBy key: (Item) -> String,
        _ body: @escaping @Sendable (Int, [Item]) async throws -> [Reply]
    ) async throws -> [Reply] {
        let positions = self.positions(of: items.map(key), in: namespace)
        if positions.count == 1, let index = positions.keys.first {
            return try await self.call(index) { _ in try await body(index, items) }
        }
        let results = await self.callAll(positions.keys) { _, index in
            try await body(index, (positions[index] ?? []).map { items[$0] })
        }
        var replies = [Reply?](repeating: nil, count: items.count)
        for (index, result) in results.sorted(by: { $0.key < $1.key }) {
            for (position, reply) in zip(positions[index] ?? [], try result.get()) { replies[position] = reply }
        }
        return replies.compactMap(\.self)
    }
}
