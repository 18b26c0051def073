// SPDX-License-Identifier: Apache-2.0

import HoldfastCache
import HoldfastContracts
import HoldfastCore
import HoldfastRedis
import HoldfastRedisCache
import HoldfastTestSupport
import RedisTestSupport
import Testing

#if TLS
/// Encrypted ways to a cache.
@Suite("A cache over TLS", .fault, .timeLimit(.minutes(5)))
struct CacheTLSTests {
    @Test
    func `a cache connects with TLS, a password, a database number or a Unix socket`() async throws {
        let certificates = try await TestCertificates()
        let port = try SparePort.reserve()
        let arguments = certificates.redisArguments(port: port) + ["--unixsocket", "redis.sock", "--requirepass", "pw"]
        let server = try await RedisServer(arguments: arguments)
        let urls = [
            "rediss://:pw@127.0.0.1:\(port)?timeout=5s&ca=\(certificates.path("ca.crt"))",
            "redis://:pw@127.0.0.1:\(server.port)/0?timeout=5s",
            "redis+unix://:pw@\(server.directory)/redis.sock?db=0&timeout=5s",
        ]
        for (number, url) in urls.enumerated() {
            let connection = try RedisCacheConnection(url: url)
            let (tier, bus) = (try RedisCacheTier(connection), RedisCacheBus(connection))
            if number == 0 { _ = try await tier.put(CacheEntry.write("k", "by TLS")) }
            #expect(try await tier.get("k").payload == Array("by TLS".utf8))
            let log = BusLog(bus)
            try await running([bus]) {
                try await log.wait("for messages") { $0 == [.listening] }
                try await bus.publish([1])
                try await log.wait("a message") { $0 == [.listening, .message([1])] }
            }
        }
        let other = try CacheEntry.tier("redis://:pw@127.0.0.1:\(server.port)/1?timeout=5s")
        #expect(try await other.get("k") == .absent)
    }
}
#endif
