// SPDX-License-Identifier: Apache-2.0

extension AsyncCache where Key: CacheKey {
    /// Saves the keys in the memory of this process, for ``WarmingSource/lastRun`` of the next one.
    ///
    /// Call it from time to time, or when a service stops. The last call counts, of whichever process.
    ///
    /// - Parameter limit: The largest number of keys. Beyond it, or beyond 1 MiB of text, some keys are left out.
    /// - Returns: The number of saved keys.
    /// - Throws: ``CacheError`` with a code of the tier, or ``CacheError/Code/invalidArgument`` for a local cache.
    @discardableResult
    public func saveKeys(limit: Int = 10_000) async throws -> Int {
        try await KeyRecords(of: self.memory, for: "that could keep its keys").saveKeys(limit: limit)
    }
}

/// What the tier keeps about the keys of a cache, for warming.
struct KeyRecords<Key: CacheKey, Value: Sendable> {
    let memory: Cache<Key, Value>
    let tierClient: TierClient

    /// Throws for a local cache, and says for what it lacks a tier.
    init(of memory: Cache<Key, Value>, for purpose: String) throws(CacheError) {
        guard let tierClient = memory.core.tierClient else {
            throw CacheError(.invalidArgument, "cache '\(memory.name)' has no tier \(purpose)")
        }
        self.memory = memory
        self.tierClient = tierClient
    }

    /// The cache in the tier that has the keys of the last run, and the usage of keys.
    var savedKeysName: String { self.memory.name + "#keys" }

    /// Returns a record with keys as the tier gets it.
    func sealed(_ record: [UInt8]) throws -> [UInt8] { try self.tierClient.names?.seal(record, as: .warming) ?? record }

    /// Returns the record in an entry; `nil` if there is none that this process can read.
    func record(in entry: TierEntry?) -> [UInt8]? {
        guard let names = self.tierClient.names else { return entry?.payload }
        return entry?.payload.flatMap { names.open($0, as: .warming) }
    }

    fileprivate func saveKeys(limit: Int) async throws -> Int {
        var names: [String] = []
        var size = 0
        let keys = self.memory.typed.shards.lazy.flatMap { shard in shard.withLock { $0.keys } }
        for key in keys.prefix(max(0, limit)) {
            let name = key.name
            size += name.utf8.count + 3
            guard size <= CacheLimits.defaultMaximumValue else { break }
            names.append(name)
        }
        let payload = try self.sealed(JSONCacheCodec<[String]>().encode(names))
        let write = TierWrite(key: "last-run", payload: payload, timeToLive: CacheLimits.longestLife)
        let name = self.savedKeysName
        _ = try await self.tierClient.tier.request(.write) { try await $0.write([write.expendable], in: name) }
        return names.count
    }

    func savedKeys() async throws -> [Key] {
        let name = self.savedKeysName
        let entry = try await self.tierClient.tier.request(.read) { try await $0.read(["last-run"], in: name) }.entries
            .first
        guard let payload = self.record(in: entry), let names = try? JSONCacheCodec<[String]>().decode(payload[...])
        else {
            return []
        }
        return names.compactMap { Key(cacheKey: $0) }
    }
}
