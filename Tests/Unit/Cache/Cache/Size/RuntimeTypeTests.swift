// SPDX-License-Identifier: Apache-2.0

import Testing

@testable import HoldfastCache

@Suite("The private descriptions of the Swift runtime")
struct RuntimeTypeTests {
    @Test func `this runtime is understood`() { #expect(RuntimeType.isUnderstood) }

    @Test func `another runtime is refused only where a capacity rests on its descriptions`() throws {
        var configuration = CacheConfiguration<String, String>()
        try configuration.validate(canMeasure: false)

        configuration.capacity = .bytes(1 << 20)
        try configuration.validate(canMeasure: true)
        let error = #expect(throws: CacheError.self) { try configuration.validate(canMeasure: false) }
        #expect(error?.message.hasPrefix("a capacity in bytes needs a weigher here") == true)

        configuration.weigher = { key, value in key.utf8.count + value.utf8.count }
        try configuration.validate(canMeasure: false)
    }
}
