// SPDX-License-Identifier: Apache-2.0

// What the manual of 0.3 advises in place of the calls that it lacks, for `make soak FROM=…`.
#if PreviousVersion
import Foundation
import HoldfastHummingbird
import HoldfastKit
import Hummingbird
import HoldfastPostgresCache
import HoldfastRedisCache

extension HoldfastService {
    private var url: String { ProcessInfo.processInfo.environment["HOLDFAST_STORE"] ?? "" }

    func persistDriver(_ name: String) throws -> HoldfastPersistDriver {
        let tier: any CacheTier =
            self.url.hasPrefix("redis")
            ? try RedisCacheTier(RedisCacheConnection(url: self.url))
            : try PostgresCacheTier(PostgresPool(url: self.url))
        return try HoldfastPersistDriver(tier, name: name)
    }
}

extension SharedCache {
    func values(
        for keys: [Key],
        tags: @escaping @Sendable (Key) -> Set<String>,
        loader: @escaping @Sendable ([Key]) async throws -> [Key: Value]
    ) async throws -> [Key: Value] {
        try await self.values(for: keys) { missing, context in
            context.tags.formUnion(missing.flatMap(tags))
            return try await loader(missing)
        }
    }
}

extension Request {
    func fenceAndComplete(with response: Response, _ run: (String) async throws -> Void) async throws -> Response {
        response
    }
}

extension Lease {
    func fenceAndComplete(_ run: (String) async throws -> Void) async throws {
        try await run("SELECT holdfast.check('\(self.resource.name)', \(self.fencingToken.int64Value))")
    }
}
#endif
