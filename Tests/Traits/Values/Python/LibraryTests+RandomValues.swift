// SPDX-License-Identifier: Apache-2.0

import HoldfastCache
import HoldfastCodec
import HoldfastPython
import HoldfastRedisCache
import HoldfastTestSupport
import HoldfastTesting
import Testing

extension LibraryTests {
    /// The number of values of each kind, as in the script.
    private static let count = 12

    /// Each side writes seeded values, the other side reads them and writes them again, and the first side compares.
    @Test func `random values come back the same from the other language`() async throws {
        let server = try await SharedServers.redis.value
        let redis = try RedisCacheConnection(url: server.url + "?timeout=20s")
        let name = SharedServers.uniqueName("random")
        var random = RandomValues(seed: 45)
        let orders = (0..<Self.count).map { _ in random.order() }
        for library in Self.libraries {
            let cache = try self.cache(name, of: library, on: redis, holding: Order.self)
            for (index, order) in orders.enumerated() { try await cache.set(order, for: "swift\(index)") }
        }
        #expect(try await Python.run("write-random", port: server.port, cache: name) == [:])
        for library in Self.libraries {
            let typed = try self.cache(name, of: library, on: redis, holding: Order.self)
            let untyped = try self.cache(name, of: library, on: redis, holding: PythonValue.self)
            for (index, order) in orders.enumerated() {
                let found = try await typed.get("swift\(index)-copy")
                #expect(found.map { exactDescription(of: $0) } == exactDescription(of: order), "\(library)")
                if let value = try await typed.get("order\(index)") {
                    try await typed.set(value, for: "order\(index)-copy")
                }
                if let value = try await untyped.get("any\(index)") {
                    try await untyped.set(value, for: "any\(index)-copy")
                }
            }
        }
        #expect(try await Python.run("check-random", port: server.port, cache: name) == [:])
    }
}
