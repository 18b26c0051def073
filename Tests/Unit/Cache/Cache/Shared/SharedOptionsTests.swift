// SPDX-License-Identifier: Apache-2.0

import Holdfast
import HoldfastCache
import HoldfastCore
import HoldfastSystem
import HoldfastTestSupport
import HoldfastTesting
import Testing

/// Combines options that may seem to be independent.
@Suite("Options of a shared cache, in all combinations", .timeLimit(.minutes(15)))
struct SharedOptionsTests {
    /// Why the lock is unavailable.
    enum Trouble: CaseIterable {
        /// The lock store does not respond.
        case isDown
        /// Another process has the lock and does not release it.
        case isHeld
    }

    /// What a caller gets for an expired entry.
    private enum Outcome: Equatable {
        case old, new
        case error(CacheError.Code)
    }

    private static let resource = Resource(loadOf: "k", in: "test")

    /// The result that the documentation of the options describes.
    private func expected(_ options: CacheOptions, _ trouble: Trouble) -> Outcome {
        if options.staleWhileRevalidate > .zero { return .old }
        if options.coordination == .process { return .new }
        let hasStale = options.staleIfError > .zero
        if hasStale, options.softTimeout != nil { return .old }
        if trouble == .isHeld { return hasStale ? .old : .error(.deadline) }
        switch options.lockOutage {
        case .proceedLocally: return .new
        case .serveStale: return hasStale ? .old : .new
        case .fail: return hasStale ? .old : .error(.lockUnavailable)
        }
    }

    private func outcome(_ node: Node, _ options: CacheOptions) async -> Outcome {
        do {
            return try await node.cache.value(for: "k", options: options) { "new" } == "old" ? .old : .new
        } catch {
            return .error((error as? CacheError)?.code ?? .undecodable)
        }
    }

    private func check(_ options: CacheOptions, _ trouble: Trouble) throws {
        try simulateNodes(2, options: options) { shared, nodes in
            let first = try await nodes[0].cache.value(for: "k", options: options) { "old" }
            #expect(first == "old")
            // Halfway through its time to live the entry is fresh, although it may be due for a refresh.
            shared.clock.advance(by: .milliseconds(4500))
            let half = await self.outcome(nodes[0], options)
            #expect(half == .old)
            try await shared.clock.settle()
            #expect(nodes[0].caches.report().loads == 0)
            shared.clock.advance(by: .seconds(11))
            var held: Lease?
            if trouble == .isHeld {
                held = try await nodes[1].locks.acquire(Self.resource, lease: .seconds(60))
            } else {
                nodes[0].store.setCutOff(true)
            }
            let (calls, start) = (nodes[0].store.calls, shared.clock.now)
            let got = await self.outcome(nodes[0], options)
            if let soft = options.softTimeout, options.staleIfError > .zero {
                #expect(start.duration(to: shared.clock.now) <= soft, "\(options)")
            }
            try await shared.clock.settle()
            if options.coordination == .distributed { #expect(nodes[0].store.calls > calls) }
            #expect(got == self.expected(options, trouble), "\(options)")
            nodes[0].store.setCutOff(false)
            if let held { _ = await held.release() }
        }
    }

    @Test(
        "an unavailable lock never prevents that an allowed stale value is served (bentocache 103)",
        arguments: Trouble.allCases,
        [CacheOptions.LockOutage.proceedLocally, .serveStale, .fail]
    )
    func staleBeforeLocks(trouble: Trouble, outage: CacheOptions.LockOutage) throws {
        var number = 0
        for (whileRevalidate, ifError) in [(0, 0), (0, 60), (60, 0), (60, 60)] {
            for refresh in [CacheOptions.RefreshAhead.never, .after(fraction: 0.5), .probabilistic(beta: 1)] {
                for soft in [Duration?.none, .milliseconds(100)] {
                    for coordination in [CacheOptions.Coordination.process, .distributed] {
                        number += 1
                        // Seven has no common factor with the numbers of values, so that all values take part.
                        guard number % Trials.count(quick: 7, thorough: 1) == 0 else { continue }
                        let options = tenSeconds.with {
                            $0.staleWhileRevalidate = .seconds(whileRevalidate)
                            $0.staleIfError = .seconds(ifError)
                            $0.refreshAhead = refresh
                            $0.softTimeout = soft
                            $0.hardTimeout = .seconds(2)
                            $0.lockOutage = outage
                            $0.coordination = coordination
                            // Covers all pairs of options, but not all combinations.
                            $0.abandonment = number.nonzeroBitCount % 2 == 0 ? .cancel : .finish
                        }
                        try self.check(options, trouble)
                    }
                }
            }
        }
    }
}
