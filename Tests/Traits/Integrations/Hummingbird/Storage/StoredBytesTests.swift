// SPDX-License-Identifier: Apache-2.0

#if Hummingbird
import Foundation
import HoldfastCache
import HoldfastFileCache
import HoldfastHummingbird
import HoldfastTesting
import Hummingbird
import HummingbirdTesting
import NIOCore
import Testing
import WebTestSupport

@Suite("Sessions and records in the format of 0.7 open", .timeLimit(.minutes(5)))
struct StoredBytesTests {
    /// The name of a value, and its bytes in Base64; do not renew them.
    private struct Stored {
        let namespace: String
        let name: String
        let inTier: String
        let inTable: String
    }

    /// The session `hbs.7`, which has the value `ada` for twelve hours.
    private static let session = Stored(
        namespace: "sessions",
        name: "holdfast:sha256:e6e123849dc4209fc4d00ebf0ffeb9fae1deaa343df46d95bca811757cd47f5f",
        inTier: """
            SEZFAwEAAAZkjqflZrEAACdKSKeAAAAAJ0pIp4AAAAAnSkingAAAAAAAAAAAAAABMAAAAAAAAQAAAAAFAAAABSJhZGEi0rB2R7e4TWU=
            """,
        inTable: """
            SEZFAwEAAAAAAAAAAAAAACdKSKeAAAAAJ0pIp4AAAAAnSkingAAAAAAAAAAAAAADMCAwAAAAAAABAAAAAAUAAAAFImFkYSLvvhk4YE98
            4A==
            """
    )

    /// The response `paid` to the key `order-7` of the client `ada`.
    private static let payment = Stored(
        namespace: "payments",
        name: "holdfast:sha256:19b47a442e84eb3d27675ebc119c43dbe07e9fafef18afa58edeb490371d87ea",
        inTier: """
            SEZFAwEAAAZkjqflxZkAAE6UkU8AAAAATpSRTwAAAABOlJFPAAAAAAAAAAAAAAABMAAAAAAAAQAAAAEsAAABLHsiYm9keSI6ImNHRnBa
            QT09IiwiZmluZ2VycHJpbnQiOiJhMzJhYTI4ZDkxNDUwOTQ1NTdlNjY2YThhYzE5ODNjNGVlMTk5OGJkNTgwODdiZjJlYTc0ZTA4MGJl
            YjkyYjRlIiwiaGVhZCI6eyJoZWFkZXJGaWVsZHMiOlt7Im5hbWUiOiJDb250ZW50LVR5cGUiLCJ2YWx1ZSI6InRleHQvcGxhaW47IGNo
            YXJzZXQ9dXRmLTgifSx7Im5hbWUiOiJDb250ZW50LUxlbmd0aCIsInZhbHVlIjoiNCJ9XSwicHNldWRvSGVhZGVyRmllbGRzIjpbeyJu
            YW1lIjoiOnN0YXR1cyIsInZhbHVlIjoiMjAwIn1dLCJyZWFzb25QaHJhc2UiOiJPSyJ9fZxlE9dfCpWE
            """,
        inTable: """
            SEZFAwEAAAAAAAAAAAAAAE6UkU8AAAAATpSRTwAAAABOlJFPAAAAAAAAAAAAAAADMCAwAAAAAAABAAAAASwAAAEseyJib2R5IjoiY0dG
            cFpBPT0iLCJmaW5nZXJwcmludCI6ImEzMmFhMjhkOTE0NTA5NDU1N2U2NjZhOGFjMTk4M2M0ZWUxOTk4YmQ1ODA4N2JmMmVhNzRlMDgw
            YmViOTJiNGUiLCJoZWFkIjp7ImhlYWRlckZpZWxkcyI6W3sibmFtZSI6IkNvbnRlbnQtVHlwZSIsInZhbHVlIjoidGV4dC9wbGFpbjsg
            Y2hhcnNldD11dGYtOCJ9LHsibmFtZSI6IkNvbnRlbnQtTGVuZ3RoIiwidmFsdWUiOiI0In1dLCJwc2V1ZG9IZWFkZXJGaWVsZHMiOlt7
            Im5hbWUiOiI6c3RhdHVzIiwidmFsdWUiOiIyMDAifV0sInJlYXNvblBocmFzZSI6Ik9LIn19pJb2n17wyOQ=
            """
    )

    private func store(_ value: Stored, in tier: any CacheTier) async throws {
        let table = try await tier.traits.durability?.durableTable(insisting: true)
        let text = table == nil ? value.inTier : value.inTable
        let bytes = Array(try #require(Data(base64Encoded: text, options: .ignoreUnknownCharacters)))
        if let table {
            let entry = TierEntry(payload: bytes, version: DurableRow.version(after: 0))
            let row = DurableRow(entry, for: value.name, timeToLive: .seconds(3600), replacing: 0)
            #expect(try await table.write(row, in: value.namespace))
        } else {
            let write = TierWrite(key: value.name, payload: bytes, timeToLive: .seconds(3600))
            _ = try await tier.write([write], in: value.namespace)
        }
    }

    @Test(arguments: [false, true])
    func `a session keeps its expiry, and a payment is replayed after all values were removed`(hasTable: Bool)
        async throws
    {
        let directory = FileManager.default.temporaryDirectory.appending(path: "holdfast-\(UUID())")
        defer { try? FileManager.default.removeItem(at: directory) }
        let tier: any CacheTier = hasTable ? try FileCacheTier(directory: directory.path) : MemoryCacheTier()
        for value in [Self.session, Self.payment] { try await self.store(value, in: tier) }

        let sessions = try HoldfastPersistDriver(tier, name: "sessions")
        #expect(try await sessions.get(key: "hbs.7", as: String.self) == "ada")
        try await sessions.set(key: "hbs.7", value: "Ada", expires: nil)
        let ttl = try #require(try await sessions.getWithTTL(key: "hbs.7", as: String.self)?.ttl)
        #expect((.seconds(11 * 3600) ... .seconds(12 * 3600)).contains(ttl))

        let payments = try HoldfastPersistDriver(tier, name: "payments")
        try await payments.removeAll()
        try await withApplication { router, locks in
            router.add(middleware: IdempotencyKey(payments, locks: locks) { _, _ in "ada" })
            router.post("payments") { _, _ in "paid again" }
        } test: { client, _ async throws in
            let response = try await PaymentClient(client: client).pay(#"{"cents":100}"#, key: "order-7")
            #expect(String(buffer: response.body) == "paid")
        }
    }
}
#endif
