// SPDX-License-Identifier: Apache-2.0

import HoldfastOperators
import HoldfastTestSupport
import HoldfastViews
import Testing

@testable import HoldfastCache
@testable import HoldfastTiers

@Suite("The hold-off of a write-through on each tier", .timeLimit(.minutes(15)))
struct HoldOffTests {
    private struct Writer: CacheWriter {
        func write(_ changes: [CacheChange<String, String>]) async throws {
            if changes[0].action == .set("late") { throw CancellationError() }
        }
    }

    @Test(arguments: ClaimTests.Server.allCases)
    func `a value that is loaded after a failed write is short-lived, and a written one has none`(
        _ server: ClaimTests.Server
    ) async throws {
        try await ClaimTests().with(server) { tier, _ in
            let name = SharedServers.uniqueName()
            let service = try CacheService(tier: tier)
            let cache = try service.sharedCache(name, of: String.self, keyedBy: String.self) {
                $0.options.timeToLive = nil
                $0.loadLease = .seconds(750)
                $0.writing = .through(Writer())
            }
            func stored() async throws -> Envelope {
                let payload = try #require(try await tier.read(["k"], in: name).entries[0].payload)
                return try Envelope(payload, for: "k", in: name, limit: 100)
            }
            try await withCacheService(service) { _ in
                for value in ["first", "second"] { try await cache.writeToSource(value, for: "k") }
                let written = try await stored()
                #expect(!written.isNotFound && written.holdOff == 0 && written.freshFor == .max)

                await #expect(throws: CancellationError.self) { try await cache.writeToSource("late", for: "k") }
                try await cache.invalidateAll()
                #expect(try await cache.value(for: "k") { "loaded" } == "loaded")
                let loaded = try await stored()
                #expect(!loaded.isNotFound && loaded.tags.isEmpty && loaded.keptFor == 750_000_000_000)
                #expect((Duration.seconds(2000) ... .seconds(3000)).contains(.nanoseconds(loaded.holdOff)))
            }
        }
    }

    enum Order: CaseIterable { case purge, remove, set }

    @Test(arguments: ClaimTests.Server.allCases.filter { $0 != .memory }, Order.allCases)
    func `an operator's change spares a hold-off`(_ server: ClaimTests.Server, order: Order) async throws {
        try await ClaimTests().with(server) { tier, _ in
            let name = SharedServers.uniqueName()
            try await withCacheService(tier: tier) { service in
                let cache = try service.sharedCache(name, of: String.self, keyedBy: String.self) {
                    $0.loadLease = .seconds(750)
                    $0.writing = .through(Writer())
                }
                await #expect(throws: CancellationError.self) { try await cache.writeToSource("late", for: "k") }
                #expect(try await cache.value(for: "k") { "loaded" } == "loaded")
                let inspector = try TierInspector(tier, namespace: name)
                let editor = TierEditor(inspector, bus: nil)
                switch order {
                case .purge:
                    var purge = TierPurge(of: inspector, below: try await editor.invalidate(.all))
                    while !purge.isDone { try await purge.step() }
                case .remove:
                    try await editor.remove(["other", "k"])
                    #expect(try await tier.read(["other"], in: name).entries[0].holdOff == nil)
                case .set: _ = try await editor.write([TierEditor.Draft(key: "k", value: Array(#""set""#.utf8))])
                }
                #expect(try await tier.read(["k"], in: name).entries[0].holdOff ?? .zero > .seconds(2000))
            }
        }
    }
}
