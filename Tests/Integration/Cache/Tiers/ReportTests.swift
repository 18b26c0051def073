// SPDX-License-Identifier: Apache-2.0

import CommandTestSupport
import HoldfastCache
import HoldfastCommands
import HoldfastTestSupport
import HoldfastTesting
import Testing
import TierTestSupport

@Suite("Reports of processes on other stores than Redis", .timeLimit(.minutes(15)))
struct ReportTests {
    @Test(arguments: [TierKind.memcached, .nats, .hazelcast, nil])
    func `a service answers profile and top, with the bus of the store or without one`(_ kind: TierKind?) async throws {
        let directory = try TestDirectory()
        // Private, because all services of a store would answer.
        let server = try await kind?.start()
        defer { withExtendedLifetime(server) {} }
        let url = server?.url() ?? "file:\(directory.path)/cache"
        let parts = try CacheParts.make(try StoreURL(url), timeout: .seconds(20))
        var configuration = CacheServiceConfiguration()
        configuration.reportInterval = .seconds(1)
        try await withCacheService(configuration: configuration, tier: parts.tier, bus: parts.bus) { service in
            try await eventually { parts.bus == nil || service.isListening }
            try await service.sharedCache("products", of: String.self, keyedBy: String.self).set("anvil", for: "eu/42")
            let profile = try await HoldfastProcess.run(["profile", "--for", "100ms", "--store", url], in: directory)
            #expect(
                profile.status == 0 && profile.output.contains("LARGEST KEYS") && profile.errors.isEmpty,
                "\(profile)"
            )
            let top = try await HoldfastProcess.run(
                ["top", "--list", "caches", "--count", "1", "--store", url],
                in: directory
            )
            #expect(top.output.contains("1 cache, 1 process") && !top.errors.contains("cannot"), "\(top)")
            #expect(service.failures.isEmpty)
        }
    }
}
