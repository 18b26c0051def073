// SPDX-License-Identifier: Apache-2.0

import HoldfastCache
import HoldfastTesting
import Testing

@Suite("Callers that leave before their load ends", .timeLimit(.minutes(15)))
struct ImpatientCallerTests {
    private let clock = ManualClock()

    @Test("a single load has failed only if it took a second", arguments: zip([999, 1000], [0, 1]))
    func singleLoad(milliseconds: Int, failures: Int) async throws {
        try await self.expect(abandoned: 1, failures: failures) { cache in
            await self.abandonLoads(of: [1], in: cache, after: .milliseconds(milliseconds))
        }
    }

    @Test("a source that hangs is noticed although no caller waits for a second")
    func hangingSource() async throws {
        try await self.expect(abandoned: 27, failures: 3) { cache in
            for key in 1...27 { await self.abandonLoads(of: [key], in: cache, after: .milliseconds(400)) }
        }
    }

    @Test("nothing has failed while other loads return")
    func workingSource() async throws {
        try await self.expect(abandoned: 30, failures: 0) { cache in
            for key in 1...30 {
                await self.abandonLoads(of: [key], in: cache, after: .milliseconds(400))
                _ = try await cache.value(for: -key) { "loaded" }
            }
        }
    }

    @Test("waits at the same time count once, and idle time does not count")
    func crowdAndPause() async throws {
        try await self.expect(abandoned: 31, failures: 0) { cache in
            await self.abandonLoads(of: Array(11...40), in: cache, after: .milliseconds(400))
            self.clock.advance(by: .seconds(10))
            await self.abandonLoads(of: [5], in: cache, after: .milliseconds(400))
        }
    }

    @Test(
        "a loader that passes on the cancellation of its request is judged by the same rule",
        arguments: zip([24, 27], [0, 3])
    )
    func cancelledRequests(count: Int, failures: Int) async throws {
        let service = try CacheService(clock: self.clock)
        let cache = try service.cache("pages", of: String.self, keyedBy: Int.self)
        try await withCacheService(service) { _ in
            for key in 1...count {
                _ = try? await cache.value(for: key) {
                    self.clock.advance(by: .milliseconds(400))
                    throw CancellationError()
                }
            }
        }
        #expect(Int(cache.statistics().loadFailures) == failures)
    }

    /// Checks the numbers of abandoned and of failed loads.
    private func expect(
        abandoned: Int,
        failures: Int,
        after body: (Cache<Int, String>) async throws -> Void
    ) async throws {
        let service = try CacheService(clock: self.clock)
        let cache = try service.cache("pages", of: String.self, keyedBy: Int.self)
        // The service ends after its loads.
        try await withCacheService(service) { _ in try await body(cache) }
        #expect(Int(cache.statistics().abandonedLoads) == abandoned)
        #expect(Int(cache.statistics().loadFailures) == failures)
    }

    private func abandonLoads(of keys: [Int], in cache: Cache<Int, String>, after patience: Duration) async {
        let gates = keys.map { _ in Gate() }
        await withTaskGroup { callers in
            for (key, gate) in zip(keys, gates) {
                callers.addTask {
                    _ = await #expect(throws: CancellationError.self) {
                        try await cache.value(for: key) {
                            await gate.pass()
                            throw CancellationError()
                        }
                    }
                }
                await gate.arrived()
            }
            self.clock.advance(by: patience)
            callers.cancelAll()
        }
        for gate in gates { gate.open() }
    }
}
