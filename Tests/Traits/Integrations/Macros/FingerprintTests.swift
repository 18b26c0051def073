// SPDX-License-Identifier: Apache-2.0

#if Macros
import HoldfastCache
import Testing

@testable import HoldfastMacros

private enum Novels { struct Item {} }
private enum Movies { struct Item {} }

@Suite("The type in the fingerprint of a cached function")
struct FingerprintTests {
    @Test func `nested types of one name differ, also as generic arguments`() {
        let types: [Any.Type] = [Novels.Item.self, Movies.Item.self, [Novels.Item].self, [Movies.Item].self]
        #expect(Set(types.map { CachedFunction("f", of: $0).fingerprint }).count == types.count)
    }

    @Test func `a plain type has the fingerprint of earlier versions, even if it is private`() {
        #expect(CachedFunction("f", of: Novels.self).fingerprint == FunctionFingerprint(of: "f", on: "Novels"))
    }
}
#endif
