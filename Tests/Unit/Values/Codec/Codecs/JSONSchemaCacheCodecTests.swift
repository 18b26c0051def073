// SPDX-License-Identifier: Apache-2.0

import HoldfastCache
import HoldfastCodec
import Testing

@Suite
struct JSONSchemaCacheCodecTests {
    private struct Product: Codable, Sendable, Hashable {
        var name: String
        var price: Int
    }

    @Test
    func `values are checked in both directions, and their entries are those of the JSON codec`() throws {
        let schema = try JSONSchema(#"{"properties": {"price": {"minimum": 1}}}"#)
        let codec = JSONSchemaCacheCodec<Product>(schema)
        let tea = Product(name: "tea", price: 5)
        #expect(codec.id == JSONCacheCodec<Product>().id)
        let bytes = try codec.encode(tea)
        #expect(try JSONCacheCodec<Product>().decode(bytes[...]) == tea)
        #expect(try codec.decode(bytes[...]) == tea)

        let free = Product(name: "air", price: 0)
        #expect(throws: JSONValidationError.self) { try codec.encode(free) }
        let foreign = try JSONCacheCodec<Product>().encode(free)
        let error = #expect(throws: JSONValidationError.self) { try codec.decode(foreign[...]) }
        #expect(error?.problems.first?.pointer == "/price")
    }
}
