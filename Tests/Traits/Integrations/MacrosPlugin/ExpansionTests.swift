// SPDX-License-Identifier: Apache-2.0

#if Macros
import Testing

@Suite("Expansions")
struct ExpansionTests {
    @Test("@Locked moves the body and takes the lock")
    func locked() {
        let expanded = Expanded(
            """
            actor Warehouse {
                /// Takes something.
                @Locked("stock/{shelf}", on: \\Warehouse.services.locks, lease: .seconds(30))
                @MainActor @discardableResult
                public func take(_ amount: Int, from shelf: String = "a") async throws -> Int {
                    self.stock -= amount // all of it
                    return self.stock
                }
            }
            """
        )
        #expect(expanded.problems == [])
        #expect(
            expanded.text == #"""
                actor Warehouse {
                    /// Takes something.
                    @MainActor @discardableResult
                    public func take(_ amount: Int, from shelf: String = "a") async throws -> Int {
                    try await self.services.locks.withLock("stock/\(HoldfastMacros.KeyText.of(shelf))", lease: .seconds(30)) {
                        try await self.takeWhileLocked(amount, from: shelf, lease: $0)
                    }
                    }

                    @MainActor
                    private func takeWhileLocked(_ amount: Int, from shelf: String = "a", lease: HoldfastMacros.Lease) async throws -> Int {
                    #sourceLocation(file: "/shop/Shop.swift", line: 5)

                            self.stock -= amount // all of it
                            return self.stock
                    #sourceLocation()
                    }
                }
                """#
        )
    }

    @Test("@Cached moves the body and adds the key")
    func cached() {
        let expanded = Expanded(
            """
            struct Shop {
                @Cached(
                    "{region}/{id}", in: \\Shop.products, timeToLive: .seconds(60), tags: ["region/{region}"],
                    ignoring: ["logger"]
                )
                public func product(id: Int, in region: String, logger: Logger) async throws -> Product {
                    try await load(id)
                }
            }
            """
        )
        #expect(expanded.problems == [])
        #expect(
            expanded.text == #"""
                struct Shop {
                    public func product(id: Int, in region: String, logger: Logger) async throws -> Product {
                    try await HoldfastMacros.CachedFunction("Shop.product(id: Int, in: String, logger: Logger)", of: Self.self, tags: ["region/\(HoldfastMacros.KeyText.of(region))"])
                    .value(for: Self.productKey(id: id, in: region), in: self.products) {
                        try await self.productWithoutCache(id: id, in: region, logger: logger)
                    } configure: { $0.timeToLive = .seconds(60) }
                    }

                    private func productWithoutCache(id: Int, in region: String, logger: Logger) async throws -> Product {
                    #sourceLocation(file: "/shop/Shop.swift", line: 6)

                            try await load(id)
                    #sourceLocation()
                    }

                    public nonisolated static func productKey(id: Int, in region: String) -> String {
                        "\(HoldfastMacros.KeyText.of(region, escaping: "/"))/\(HoldfastMacros.KeyText.of(id, escaping: "/"))"
                    }
                }
                """#
        )
    }

    @Test("Without a string, the only parameter is the key")
    func onlyParameter() {
        let expanded = Expanded(
            """
            @Cached(in: products)
            func product(id: Int) async throws -> Product {
                try await load(id)
            }
            """
        )
        #expect(expanded.problems == [])
        #expect(
            expanded.text == """

                func product(id: Int) async throws -> Product {
                try await HoldfastMacros.CachedFunction("product(id: Int)")
                .value(for: productKey(id: id), in: products) {
                    try await productWithoutCache(id: id)
                }
                }

                private func productWithoutCache(id: Int) async throws -> Product {
                #sourceLocation(file: "/shop/Shop.swift", line: 2)

                    try await load(id)
                #sourceLocation()
                }

                nonisolated func productKey(id: Int) -> Int {
                    id
                }
                """
        )
    }
}
#endif
