// SPDX-License-Identifier: Apache-2.0

#if Configuration && ServiceLifecycle
import CacheTestSupport
import HoldfastTestSupport
import Configuration
import HoldfastKit
import Logging
import ServiceLifecycle
import Synchronization
import Testing

@Suite("HoldfastService with the packages of servers", .timeLimit(.minutes(5)))
struct ServiceGroupTests {
    /// A source that needs a lock for each write.
    private final class Source: CacheWriter {
        let locks: LockService
        let writes = Atomic(0)

        init(locks: LockService) { self.locks = locks }

        func write(_ changes: [CacheChange<Int, Int>]) async throws {
            try await Task.sleep(for: .milliseconds(20))
            try await self.locks.withLock("source") { _ in _ = self.writes.add(changes.count, ordering: .relaxed) }
        }
    }

    @Test("A graceful shutdown drains the caches while the locks still work")
    func gracefulShutdown() async throws {
        let holdfast = try HoldfastService(url: "memory:")
        let source = Source(locks: holdfast.locks)
        let orders = try holdfast.caches.cache("orders", of: Int.self, keyedBy: Int.self) {
            $0.writing = .behind(source, journal: SimulatedJournal()) { $0.maximumDelay = .seconds(3600) }
        }
        let services = ServiceGroup(services: [holdfast], logger: Logger(label: "test"))
        async let run: Void = services.run()
        try await holdfast.locks.withLock("started") { _ in }
        try await orders.writeToSource(70, for: 7)
        await services.triggerGracefulShutdown()
        try await run
        #expect(source.writes.load(ordering: .relaxed) == 1)
    }

    @Test("A reader that is scoped to holdfast finds HOLDFAST_STORE")
    func configuration() throws {
        func reader(_ variables: [String: String]) -> ConfigReader {
            ConfigReader(provider: EnvironmentVariablesProvider(environmentVariables: variables)).scoped(to: "holdfast")
        }
        #expect(try HoldfastService(config: reader(["HOLDFAST_STORE": "memory:"])).locks.capabilities.scope == .process)
        #expect(throws: (any Error).self) { try HoldfastService(config: reader([:])) }
        let both = ["HOLDFAST_STORE": "memory:", "HOLDFAST_CACHES_STORE": "redis://127.0.0.1:1"]
        #expect(try HoldfastService(config: reader(both)).caches.sharedTier?.name == "redis")
    }
}
#endif
