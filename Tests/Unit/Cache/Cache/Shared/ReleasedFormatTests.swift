// SPDX-License-Identifier: Apache-2.0

import HoldfastCache
import HoldfastTestSupport
import HoldfastTesting
import Testing

#if canImport(FoundationEssentials)
import FoundationEssentials
#else
import Foundation
#endif

/// What programs of release 0.1.0 have stored.
@Suite("Entries and journals of the released version")
struct ReleasedFormatTests {
    private struct Product: Codable, Sendable, Hashable {
        var price: Int
    }

    /// The envelope that `holdfast cache set products tea '{"price":5}' --ttl 3600s --tag hot` wrote.
    private static let entry = """
        SEZFAgEAAAAAAAAAAAAAAANGMLigAAAAA0YwuKAAAAADRjC4oAAAAAAAAAAAAAAAEG9sZF9oZlsyMTIxMV1Adm0BA2hvdAAAAAt7InByaWNlIjo1\
        fW0tXqXjF7Sa
        """

    /// The file of a `FileWriteJournal` with two new values, a removal, a settled change and a dead letter.
    private static let journal = """
        SEZXSgEdorZbyIHnAAAAAAAAAAAAn+0Mg4/uv7GnAQAAAAAAAAAHAAMAAAAMDV7VQzXDTeB0ZWEBeyJwcmljZSI6NX2LB4NDy9skmacBAAAAAAAA\
        AAgABQAAAAwxrJ6hHUXbwmNhZsOpAXsicHJpY2UiOjN9NGC7o2SAQrqnAgAAAAAAAAAJAAQAAAAAN1wsd7+PY0ptaWxrnG38sVnrNXinAwAAAAAA\
        AAAHAAAAAAAAC4KfZPiDLovbS3114Yezj6cEAAAAAAAAAAgAAAAAAACn3r4m70KiY7jKv05Saukk
        """

    private func bytes(_ text: String) throws -> [UInt8] { try Array(#require(Data(base64Encoded: text))) }

    @Test("a cache serves the entry, and its tag invalidates it")
    func entry() async throws {
        let tier = MemoryCacheTier()
        let payload = try self.bytes(Self.entry)
        _ = try await tier.write(
            [TierWrite(key: "tea", payload: payload, timeToLive: .seconds(3600))],
            in: "products"
        )
        try await withCacheService(tier: tier) { caches in
            let products = try caches.sharedCache("products", of: Product.self, keyedBy: String.self)
            #expect(try await products.get("tea") == Product(price: 5))
            try await products.invalidate(tag: "hot")
            #expect(try await products.get("tea") == nil)
        }
    }

    @Test("a journal has the changes that were not settled, and takes new ones")
    func journal() async throws {
        let directory = try TemporaryDirectory.make(prefix: "holdfast-journal-")
        defer { TemporaryDirectory.remove(directory) }
        try Data(self.bytes(Self.journal)).write(to: URL(filePath: directory + "/journal"))
        let changes = [
            JournalRecord(.set, version: 8, key: "café", payload: [1] + Array(#"{"price":3}"#.utf8)),
            JournalRecord(.remove, version: 9, key: "milk"),
        ]
        let journal = FileWriteJournal(directory: directory)
        let contents = try await journal.open()
        #expect(contents == JournalContents(changes: changes, parked: [8], highestVersion: 9))
        let more = JournalRecord(.set, version: 10, key: "rice", payload: [1, 0x37])
        try await journal.append([more])
        await journal.close()
        #expect(try await FileWriteJournal(directory: directory).open().changes == changes + [more])
    }
}
