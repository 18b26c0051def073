// SPDX-License-Identifier: Apache-2.0

import HoldfastCache
import HoldfastCore
import HoldfastTesting
import Testing

/// Two Unicode forms of a string are one key in Swift, and two in a tier, which compares bytes.
@Suite("Strings that are equal and have different bytes", .timeLimit(.minutes(15)))
struct UnicodeNormalizationTests {
    /// The form of web forms, and that of file names on macOS.
    private static let (composed, decomposed) = ("users/Ren\u{E9}e", "users/Rene\u{301}e")

    @Test("have a common form, and other strings keep theirs")
    func common() {
        #expect(Self.composed == Self.decomposed)
        #expect(UnicodeNormalization.nfc(Self.decomposed).utf8.elementsEqual(Self.composed.utf8))
        #expect(UnicodeNormalization.forms(Self.composed).count == 1)
        #expect(
            UnicodeNormalization.forms(Self.decomposed).map { Array($0.utf8) }
                == [Self.composed, Self.decomposed].map { Array($0.utf8) }
        )
        for text in ["", "a/b", "ä", "日本", "👩‍👩‍👧", "\0"] {
            #expect(UnicodeNormalization.nfc(text).utf8.elementsEqual(text.utf8))
        }
    }

    @Test("a key can be removed, set and loaded in either form, in all processes")
    func keys() async throws {
        try await withNodes(2) { (_, nodes) async throws in
            let (one, other) = (nodes[0].cache, nodes[1].cache)
            #expect(try await nodes[0].value(Self.decomposed, "loaded") == "loaded")
            #expect(try await nodes[1].value(Self.composed, "again") == "loaded")
            try await other.set("set", for: Self.decomposed)
            #expect(await eventually { one.cached(Self.composed) != "loaded" })
            #expect(try await nodes[0].value(Self.composed, "again") == "set")
            try await one.remove(Self.composed)
            #expect(await eventually { other.cached(Self.composed) == nil })
            #expect(try await nodes[1].value(Self.decomposed, "new") == "new")
        }
    }

    @Test("a tag or prefix in either form invalidates entries with the other", arguments: [true, false])
    func scopes(isDecomposed: Bool) async throws {
        let (one, other) = isDecomposed ? (Self.decomposed, Self.composed) : (Self.composed, Self.decomposed)
        try await withNodes(2) { (_, nodes) async throws in
            for change in 0..<2 {
                _ = try await nodes[0].cache.value(for: one + "/1") { context in
                    context.tags = [one]
                    return "old"
                }
                if change == 0 {
                    try await nodes[1].cache.invalidate(tag: other)
                } else {
                    try await nodes[1].cache.invalidate(prefix: other)
                }
                #expect(try await nodes[1].cache.get(one + "/1") == nil)
                #expect(await eventually { nodes[0].cache.cached(one + "/1") == nil })
            }
        }
        let cache = try CacheService().cache("local", of: String.self, keyedBy: String.self)
        try cache.set("old", for: one)
        cache.invalidate(prefix: other)
        #expect(cache.cached(one) == nil)
    }

    /// A name that is compared by bytes.
    private struct FileName: CacheKey {
        let bytes: [UInt8]
        var cacheKey: String { String(decoding: self.bytes, as: UTF8.self) }

        init(cacheKey: String) { self.bytes = Array(cacheKey.utf8) }
    }

    @Test("keys of a type that compares bytes stay separate")
    func byteKeys() async throws {
        let shared = Shared()
        let caches = try CacheService(tier: shared.tier, clock: shared.clock)
        let files = try caches.sharedCache("files", of: String.self, keyedBy: FileName.self)
        let (one, other) = (FileName(cacheKey: Self.composed), FileName(cacheKey: Self.decomposed))
        try await files.set("one", for: one)
        try await files.set("other", for: other)
        #expect(try await files.get(one) == "one")
        #expect(try await files.get(other) == "other")
        try await files.invalidate(prefix: other.cacheKey)
        #expect(try await files.get(other) == nil)
    }
}
