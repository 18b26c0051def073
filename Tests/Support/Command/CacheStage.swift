// SPDX-License-Identifier: Apache-2.0

package import HoldfastCache
import HoldfastCommands
import HoldfastOperators
import HoldfastRedisCache
package import HoldfastTestSupport
import HoldfastTesting
import Testing

/// `holdfast cache` on a Redis server, with a cache that no other test uses.
package struct CacheStage: Sendable {
    package let server: RedisServer
    package let directory: TestDirectory
    /// The name of the cache of this test.
    package let cache = SharedServers.uniqueName("cache")

    /// The user of this test on the server; see ``user(_:)``.
    private let someone = SharedServers.uniqueName("user")

    /// Uses the server that all tests share, or a private one.
    package init(server: RedisServer? = nil) async throws {
        if let server { self.server = server } else { self.server = try await SharedServers.redis.value }
        self.directory = try TestDirectory()
    }

    /// The URL of the server, with time for answers on a busy machine.
    package var url: String { "\(self.server.url)?timeout=20s" }

    package func run(_ arguments: String..., variables: [String: String] = [:]) async throws -> HoldfastProcess.Result {
        try await self.run(arguments, variables: variables)
    }

    package func run(_ arguments: [String], variables: [String: String] = [:]) async throws -> HoldfastProcess.Result {
        try await HoldfastProcess.run(
            ["cache"] + arguments,
            in: self.directory,
            variables: ["HOLDFAST_STORE": self.url].merging(variables) { $1 }
        )
    }

    /// Runs a command, with `@` replaced by the path of a file with this text.
    package func run(_ arguments: [String], input: String) async throws -> HoldfastProcess.Result {
        let file = try self.file(input)
        return try await self.run(arguments.map { $0 == "@" ? file : $0 })
    }

    /// Creates a file with a string.
    package func file(_ text: String) throws -> String {
        let file = self.directory.fresh("input")
        try SecretFile.write(text, to: file)
        return file
    }

    /// Creates a file with a URL, whose user has these permissions on the server.
    package func user(_ rules: [String]) throws -> String {
        try #require(
            try self.server.execute(["ACL", "SETUSER", self.someone, "reset", "on", ">secret"] + rules) == "OK"
        )
        return try self.file(self.url.replacing("://", with: "://\(self.someone):secret@"))
    }

    /// Runs work with a cache that receives notifications of changes.
    package func withCache<Result: Sendable>(
        _ work: @escaping @Sendable (SharedCache<String, String>) async throws -> Result
    ) async throws -> Result {
        let redis = try RedisCacheConnection(url: self.url)
        let caches = try CacheService(tier: RedisCacheTier(redis), bus: RedisCacheBus(redis))
        let cache = try caches.sharedCache(self.cache, of: String.self, keyedBy: String.self) {
            $0.options.timeToLive = .seconds(3600)
            $0.options.staleIfError = .seconds(3600)
            $0.options.tags = ["all-of-them"]
        }
        return try await withCacheService(caches) { caches in
            try await eventually { caches.isListening }
            return try await work(cache)
        }
    }

    /// Writes many values with the same API as the commands.
    package func write(_ entries: [(key: String, value: [UInt8])]) async throws {
        let redis = try RedisCacheConnection(url: self.url)
        let editor = TierEditor(
            try TierInspector(RedisCacheTier(redis), namespace: self.cache),
            bus: RedisCacheBus(redis)
        )
        // One call accepts this many.
        for start in stride(from: 0, to: entries.count, by: 512) {
            let part = entries[start..<min(start + 512, entries.count)]
            _ = try await editor.write(part.map { TierEditor.Draft(key: $0.key, value: $0.value) })
        }
    }
}
