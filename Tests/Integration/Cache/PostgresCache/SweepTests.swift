// SPDX-License-Identifier: Apache-2.0

import CacheTestSupport
import HoldfastCache
import HoldfastOperators
import HoldfastTestSupport
import PostgresTestSupport
import Testing

@testable import HoldfastPostgresCache

@Suite("The tier in PostgreSQL frees its space", .timeLimit(.minutes(15)))
struct PostgresSweepTests {
    private let schema = "s\(UInt64.random(in: 0 ... .max))"

    private func tier(_ options: String = "") async throws -> PostgresCacheTier {
        PostgresCacheTier(try PostgresPool(url: await PostgresRoute.pooled.url(schema: self.schema) + options))
    }

    private func entry(_ key: String, in namespace: String = "n", configure: (inout Envelope) -> Void = { _ in })
        -> TierWrite
    {
        var envelope = Envelope(codec: 1)
        envelope.writer = "a cache"
        configure(&envelope)
        var write = TierWrite(
            key: key,
            payload: envelope.encoded(for: key, in: namespace),
            timeToLive: .seconds(86_400)
        )
        write.tombstoneTTL = .seconds(600)
        return write
    }

    /// The entries that have a value, or a row for longer than their tombstone needs.
    private func stored() async throws -> [String] {
        try await SharedServers.postgres.value.execute(
            "SELECT key FROM \(self.schema).cache_entries WHERE key LIKE '%.e.%' "
                + "AND (length(value) > 68 OR expires > now() + interval '1 hour') ORDER BY key"
        )
    }

    @Test(arguments: [InvalidationScope.all, .prefix("old"), .tag("t")])
    func `invalidated entries go, and others stay, as do those with a hold-off`(scope: InvalidationScope) async throws {
        let tier = try await self.tier()
        let long = self.entry("old-long") { ($0.entityTag, $0.tags) = (String(repeating: "e", count: 4000), ["t"]) }
        _ = try await tier.write((0..<300).map { self.entry("old\($0)") { $0.tags = ["t"] } } + [long], in: "n")
        let heldOff = self.entry("old-held-off") {
            $0.tags = ["t"]
            $0.holdOff = Duration.seconds(900).nanoseconds
        }
        _ = try await tier.write([self.entry("other"), heldOff], in: "n")
        _ = try await tier.write([self.entry("old", in: "n-2") { $0.tags = ["t"] }], in: "n-2")
        let generation = try await tier.invalidate(scope, in: "n", keepFor: .seconds(600))
        _ = try await tier.write([self.entry("old0") { ($0.generation, $0.tags) = (generation, ["t"]) }], in: "n")
        let running = Task { try await tier.run() }
        defer { running.cancel() }
        let expected = ["n-2.e.old", "n.e.old-held-off", "n.e.old0"] + (scope == .all ? [] : ["n.e.other"])
        try await eventually { try await self.stored().count <= expected.count }
        #expect(try await self.stored() == expected)
    }

    @Test(arguments: [true, false])
    func `short programs keep to the limit`(isOperator: Bool) async throws {
        let value = String(repeating: "x", count: 25_000)
        for run in 0..<6 {
            let tier = try await self.tier("&cache_size=1MB")
            if isOperator {
                let drafts = (0..<10).map { TierEditor.Draft(key: "\(run)/\($0)", value: Array(value.utf8)) }
                _ = try await TierEditor(TierInspector(tier, namespace: "n"), bus: nil).write(drafts)
                continue
            }
            try await withCacheService(configuration: .quiet, tier: tier) { service in
                let cache = try service.sharedCache("n", of: String.self, keyedBy: Int.self)
                _ = try await cache.values(for: run * 10..<run * 10 + 10) { keys in
                    Dictionary(uniqueKeysWithValues: keys.map { ($0, value) })
                }
            }
        }
        let values = try await SharedServers.postgres.value.execute(
            "SELECT key FROM \(self.schema).cache_entries WHERE length(value) > 25000"
        )
        #expect((20...42).contains(values.count))
    }

    @Test func `invalidated tags take half of the limit at most, and entries make room for them`() async throws {
        let tier = try await self.tier("&cache_size=1MB")
        let value = ArraySlice<UInt8>(repeating: 7, count: 100_000)
        for key in 0..<8 { _ = try await tier.write([self.entry("\(key)") { $0.payload = value }], in: "n") }
        try await withThrowingDiscardingTaskGroup { group in
            for tag in 0..<5000 {
                group.addTask { _ = try await tier.invalidate(.tag("\(tag)"), in: "n", keepFor: .seconds(900)) }
            }
        }
        _ = try await tier.sweeper.step(planning: false)
        let rows = try await SharedServers.postgres.value.execute(
            "SELECT count(*) FROM \(self.schema).cache_tags WHERE tag <> 0"
        )
        #expect((3900...4096).contains(Int(rows[0]) ?? 0))
        #expect(try await self.stored().count == 4)
    }

    @Test func `the oldest entries are evicted, but no session, and an older load is still refused`() async throws {
        let (tier, other) = (try await self.tier("&cache_size=1MB"), try await self.tier())
        let value = ArraySlice<UInt8>(repeating: 7, count: 120_000)
        _ = try await tier.sweeper.step(planning: false)
        _ = try await tier.write(
            [self.entry("s", in: "a") { ($0.writer, $0.entityTag, $0.payload) = ("", "0", value) }],
            in: "a"
        )
        for key in (10..<22).reversed() {
            _ = try await other.write([self.entry("\(key)") { $0.payload = value }], in: "n")
        }
        // A program without a limit of its own takes that of the other one.
        _ = try await other.sweeper.step(planning: false)
        #expect(try await self.stored() == ["a.e.s"] + (10..<17).map { "n.e.\($0)" })
        let evicted = try await tier.read(["21"], in: "n").entries[0]
        #expect(evicted.payload == nil)
        var late = self.entry("21")
        late.condition = .version(0)
        #expect(try await tier.write([late], in: "n") == [.refused(version: evicted.version)])
    }
}
