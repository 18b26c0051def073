// SPDX-License-Identifier: Apache-2.0

import CommandTestSupport
import HoldfastCache
import HoldfastCommands
import HoldfastOperators
import HoldfastSystem
import HoldfastTestSupport
import HoldfastTesting
import HoldfastViews
import PostgresTestSupport
import Testing
import TierTestSupport

@Suite("Counting, measuring and freeing a cache on each tier", .timeLimit(.minutes(15)))
struct InventoryTests {
    private static let stores = ["redis", "postgres", "file", "memcached", "nats", "hazelcast"]
    private let directory: TestDirectory
    private let name = SharedServers.uniqueName()

    init() throws { self.directory = try TestDirectory() }

    /// Returns a cache with small entries `eu/…` and three large ones `video:…`, which are last in each order.
    private func fill(_ store: String, count: Int) async throws -> (url: String, cache: TierInspector) {
        let url =
            switch store {
            case "redis": try await CacheStage().url
            case "postgres": try await PostgresRoute.direct.url()
            default: try await TierKind(rawValue: store)?.shared.url() ?? "file:\(self.directory.path)/cache"
            }
        let cache = try TierInspector(CacheParts.make(StoreURL(url), timeout: .seconds(20)).tier, namespace: self.name)
        let drafts =
            (0..<count).map { TierEditor.Draft(key: "eu/\($0)", value: [49]) }
            + (0..<3).map { TierEditor.Draft(key: "video:\($0)", value: .init(repeating: 49, count: 100_000 + $0)) }
        for start in stride(from: 0, to: drafts.count, by: 200) {
            _ = try await TierEditor(cache, bus: nil).write(Array(drafts[start...].prefix(200)))
        }
        return (url, cache)
    }

    @Test(arguments: Self.stores)
    func `counts and sizes are right, and a purge leaves only later entries`(_ store: String) async throws {
        // More than one page of PostgreSQL and of a directory.
        let count = ["postgres": 5100, "file": 600][store] ?? 20
        let cache = try await self.fill(store, count: count).cache
        var census = TierCensus(of: self.name, in: cache.tier)
        while !census.isComplete { try await census.countPage() }
        #expect(census.counts.values.map(\.entries) == [Int64(count + 3)])
        // With a clock that stands, no limit of time applies.
        let caches = TierOperator(tier: cache.tier, clock: ManualClock())
        let sizes = try await caches.sizes(of: self.name)
        #expect(sizes.groups.map { "\($0.name) \($0.entries)" }.sorted() == ["eu \(count)", "video 3"])
        #expect(sizes.isComplete && sizes.largest.first?.key == "video:2")

        let editor = TierEditor(cache, bus: nil)
        var purge = TierPurge(of: cache, below: try await editor.invalidate(.all))
        _ = try await editor.write([TierEditor.Draft(key: "eu/1", value: [50])])
        while !purge.isDone { try await purge.step() }
        #expect(purge.freed == count + 2 && purge.problem == nil)
        #expect(try await cache.inspect(["eu/0", "eu/1", "video:2"]).map(\.isThere) == [false, true, false])
    }

    @Test(arguments: Self.stores)
    func `commands refuse a misspelt cache each time, and accept one that they have emptied`(_ store: String)
        async throws
    {
        let url = try await self.fill(store, count: 1).url
        func run(_ line: String) async throws -> HoldfastProcess.Result {
            try await HoldfastProcess.run(
                "cache \(line) --store".split(separator: " ").map(String.init) + [url],
                in: self.directory
            )
        }
        for line in ["rm x\(self.name) k", "invalidate x\(self.name) --tag a"] {
            let result = try await run(line)
            #expect(result.status == 78 && result.errors.contains("no shared cache"), "\(result)")
        }
        for freed in [4, 0] {
            let result = try await run("invalidate \(self.name) --all --yes")
            #expect(result.status == 0 && result.output.contains("memory of \(freed) entries"), "\(result)")
        }
    }
}
