// SPDX-License-Identifier: Apache-2.0

#if HTTPClient
import AsyncHTTPClient
import Foundation
import HoldfastCache
import HoldfastWeb
import HoldfastHTTPClient
import HoldfastTestSupport
import HoldfastTesting
import NIOCore
import NIOHTTP1
import Synchronization
import Testing

/// A caching HTTP client whose cache uses a manual clock.
struct ClientBench: Sendable {
    let clock = ManualClock()
    let caches: CacheService
    let cache: Cache<String, CachedResponse>
    let tier: MemoryCacheTier
    let shared: SharedCache<String, CachedResponse>
    let client: CachedHTTPClient

    init(isShared: Bool = false, configure: (inout CachedHTTPClientConfiguration) -> Void = { _ in }) throws {
        let clock = self.clock
        func exact(_ configuration: inout CacheConfiguration<String, CachedResponse>) {
            (configuration.options.jitter, configuration.options.errorBackoff) = (0, .zero)
        }
        func manual(_ configuration: inout CachedHTTPClientConfiguration) {
            configuration.now = { Date(timeIntervalSince1970: 784_111_777 + clock.elapsed.seconds) }
            configuration.sleep = { try await clock.sleep(for: $0) }
            configure(&configuration)
        }
        self.tier = MemoryCacheTier(clock: clock)
        self.caches = try CacheService(tier: self.tier, clock: clock)
        self.cache = try self.caches.responses("api", configure: exact)
        self.shared = try self.caches.sharedResponses("shared", configure: exact)
        self.client =
            isShared
            ? CachedHTTPClient(.shared, cache: self.shared, configure: manual)
            : CachedHTTPClient(.shared, cache: self.cache, configure: manual)
    }

    /// The number of callers that have waited for the load of another one.
    var joins: Int { Int(self.cache.statistics().joins + self.shared.statistics().joins) }

    /// Runs the cache and a server while a closure runs.
    func run(
        _ respond: @escaping Origin.Responder,
        body: (Origin, String) async throws -> Void
    ) async throws {
        try await withCacheService(self.caches) { _ in try await Origin.run(respond, body: body) }
    }

    /// Sends a request and reads the whole response.
    func send(_ url: String, method: HTTPMethod = .GET, headers: HTTPHeaders = [:], timeout: TimeAmount = .seconds(120))
        async throws -> Reply
    {
        var request = HTTPClientRequest(url: url)
        request.method = method
        request.headers = headers
        let response = try await self.client.execute(request, timeout: timeout)
        let body = try await response.body.collect(upTo: 1 << 24)
        return Reply(status: response.status, headers: response.headers, text: String(buffer: body))
    }
}

/// Holds a server back until a test opens it.
final class Barrier: Sendable {
    private let isOpen = Atomic(false)

    func open() { self.isOpen.store(true, ordering: .relaxed) }

    func wait() async { try? await eventually { self.isOpen.load(ordering: .relaxed) } }
}

/// A response with its body.
struct Reply: Sendable {
    var status: HTTPResponseStatus
    var headers: HTTPHeaders
    var text: String

    /// The value of the `Cache-Status` header.
    var cacheStatus: String { self.headers.first(name: "Cache-Status") ?? "" }
}
#endif
