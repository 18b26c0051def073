// SPDX-License-Identifier: Apache-2.0

import CacheTestSupport
import HoldfastCache
import HoldfastTestSupport
import HoldfastTesting
import Testing

@Suite("The task of a load, which may begin on the thread of its caller", .timeLimit(.minutes(15)))
struct LoadTaskTests {
    @TaskLocal private static var tenant = "none"

    @Test("a loader has the task-local values of the service, and not those of its caller")
    func taskLocals() async throws {
        try await Self.$tenant.withValue("service") {
            try await withCache { cache in
                for key in 0..<100 {
                    let seen = try await Self.$tenant.withValue("caller") {
                        try await cache.value(for: "\(key)") { Self.tenant }
                    }
                    #expect(seen == "service")
                }
            }
        }
    }

    @Test("loaders that read each other do not grow the stack")
    func deepRecursion() async throws {
        @Sendable func sum(upTo number: Int, in cache: Cache<String, Int>) async throws -> Int {
            try await cache.value(for: "\(number)") {
                number == 0 ? 0 : try await sum(upTo: number - 1, in: cache) + number
            }
        }
        try await withCache(of: Int.self) { cache in
            let total = try await sum(upTo: 900, in: cache)
            #expect(total == 405_450)
        }
    }

    @Test("a timeout cancels the loader and not its caller")
    func busyLoader() async throws {
        let clock = ManualClock()
        try await withCache(clock: clock) { cache in
            for key in 0..<20 { _ = try await cache.value(for: "\(key)") { "starts the service" } }
            let error = await #expect(throws: CacheError.self) {
                try await cache.value(for: "k") {
                    clock.advance(by: .seconds(31))
                    while !Task.isCancelled { await Task.yield() }
                    return "late"
                }
            }
            #expect(error?.code == .deadline && !Task.isCancelled)
        }
    }

    @Test("a value that is nil stays apart from a key without a value")
    func boxes() async throws {
        try await withCacheService { service in
            let cache = try service.cache("boxes", of: (any Sendable)?.self, keyedBy: [Int?].self)
            let values = try await cache.values(for: [[1], [nil], []]) { (_: [[Int?]]) in [[1]: "text", [nil]: nil] }
            #expect(Set(values.keys) == [[1], [nil]])
            #expect(try await cache.value(for: [1]) { 0 } as? String == "text")
            #expect(try await cache.value(for: [nil]) { 0 } == nil)
            await #expect(throws: NotFound.self) { try await cache.value(for: []) { 0 } }
        }
    }
}
