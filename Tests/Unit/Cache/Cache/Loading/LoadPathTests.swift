// SPDX-License-Identifier: Apache-2.0

import HoldfastCache
import HoldfastCore
import HoldfastTestSupport
import HoldfastTesting
import Synchronization
import Testing

private struct Down: Error {}
private struct NotValid: Error {}

/// What the source does when it is asked for the key of the test.
enum RowFault: CaseIterable {
    case none
    case missingRow
    case error
    case invalidValue
    case hang
    /// The tag of the key is invalidated while the source is being read.
    case invalidatedTag
}

/// The calls that load a key.
enum LoadEntrance: CaseIterable {
    case value
    case values
    case refresh
    case prefetch
    case warm

    var loadsAhead: Bool { self == .prefetch || self == .warm }
}

private enum LoaderKind: CaseIterable {
    case atCall
    case givenOnce
    case batch
}

/// What a load has led to.
private struct Outcome: Equatable {
    enum Answer { case value, absent, failure, invalid, deadline }

    /// `nil` if the entrance does not tell.
    var answer: Answer?
    /// What later reads get without the source; `nil` if they have to load.
    var stored: Answer?
    var loads: UInt64 = 0
    var loadFailures: UInt64 = 0
    var abandonedLoads: UInt64 = 0
    var supersededLoads: UInt64 = 0
}

/// One cache with a source, and the ways to load its key.
private struct Scene: Sendable {
    static let key = 1
    /// A key that is always cached, which calls with several keys read too.
    static let neighbour = 0

    let cache: LoadingCache<Int, Int>
    let loaderKind: LoaderKind
    let fault: RowFault
    let clock: ManualClock

    init(_ kind: CacheKind, loader: LoaderKind, fault: RowFault, in service: CacheService, clock: ManualClock) throws {
        // The loader of this cache shows which reads would have to load.
        @Sendable func fail(_ key: Int) throws -> Int { throw Down() }
        self.cache = try kind.cache(in: service, loader: fail) {
            $0.tags = { ["row/\($0)"] }
            $0.options.negativeTimeToLive = nil
            $0.validation = { if $0 < 0 { throw NotValid() } }
        }
        self.loaderKind = loader
        self.fault = fault
        self.clock = clock
    }

    func row(_ key: Int) async throws -> Int {
        guard key == Self.key else { throw NotFound() }
        switch self.fault {
        case .none: break
        case .missingRow: throw NotFound()
        case .error: throw Down()
        case .invalidValue: return -1
        case .hang: try await self.clock.sleep(for: .seconds(3600))
        case .invalidatedTag: try await self.cache.invalidate(tag: "row/\(key)")
        }
        return 42
    }

    func rows(_ keys: [Int]) async throws -> [Int: Int] {
        var rows: [Int: Int] = [:]
        for key in keys {
            do { rows[key] = try await self.row(key) } catch is NotFound { continue }
        }
        return rows
    }

    func outcome(of entrance: LoadEntrance) async throws -> Outcome {
        try await self.cache.set(0, for: Self.neighbour)
        var outcome = Outcome()
        do {
            outcome.answer = try await self.enter(entrance)
        } catch is NotFound {
            outcome.answer = .absent
        } catch is NotValid {
            outcome.answer = .invalid
        } catch is Down {
            outcome.answer = .failure
        } catch let error as CacheError where error.code == .deadline {
            outcome.answer = .deadline
        }
        try await self.clock.sleep(for: .seconds(40))
        let statistics = self.cache.statistics()
        outcome.loads = statistics.loads
        outcome.loadFailures = statistics.loadFailures
        outcome.abandonedLoads = statistics.abandonedLoads
        outcome.supersededLoads = statistics.supersededLoads
        outcome.stored = (try? await self.cache.values(for: [Self.key])).map { $0.isEmpty ? .absent : .value }
        try await self.cache.invalidate(tag: "row/\(Self.key)")
        await #expect(throws: Down.self, "the entry lacks its tag") { try await self.cache.value(for: Self.key) }
        return outcome
    }

    private func enter(_ entrance: LoadEntrance) async throws -> Outcome.Answer? {
        let loading =
            self.loaderKind == .batch ? self.cache.withBatchLoader(self.rows) : self.cache.withLoader(self.row)
        let isAtCall = self.loaderKind == .atCall
        let keys = [Self.neighbour, Self.key]
        switch entrance {
        case .value where isAtCall: _ = try await self.cache.value(for: Self.key) { try await self.row(Self.key) }
        case .value: _ = try await loading.value(for: Self.key)
        case .values: if try await loading.values(for: keys)[Self.key] == nil { return .absent }
        case .refresh where isAtCall:
            let options = self.cache.options.with { $0.consistency = .source }
            _ = try await self.cache.value(for: Self.key, options: options) { try await self.row(Self.key) }
        case .refresh: try await loading.refresh(Self.key)
        case .prefetch:
            var options = Prefetcher<Int, Int>.Options()
            options.following = { $0 == Self.neighbour ? Self.key : Self.neighbour }
            let prefetcher = Prefetcher(loading, options: options)
            // A sequence is recognised at its second key.
            try await self.cache.set(0, for: 2)
            for key in [2, Self.neighbour] { _ = try await prefetcher.value(for: key) }
            return nil
        case .warm:
            let progress = try await loading.warm(.keys(keys))
            if progress.failures > 0 { return .failure }
            if progress.values < keys.count { return .absent }
        }
        return .value
    }
}

@Suite("Every entrance, loader and kind of cache loads alike", .timeLimit(.minutes(15)))
struct LoadPathTests {
    private static func expected(of fault: RowFault, at entrance: LoadEntrance) -> Outcome {
        var outcome =
            switch fault {
            case .none: Outcome(answer: .value, stored: .value, loads: 1)
            case .missingRow: Outcome(answer: .absent, stored: entrance.loadsAhead ? nil : .absent, loads: 1)
            case .error: Outcome(answer: .failure, loadFailures: 1)
            case .invalidValue: Outcome(answer: .invalid, loadFailures: 1)
            // The loader throws when it is cancelled.
            case .hang: Outcome(answer: .deadline, loadFailures: 1, abandonedLoads: 1)
            case .invalidatedTag: Outcome(answer: .value, loads: 1, supersededLoads: 1)
            }
        if entrance == .warm, outcome.loadFailures > 0 { outcome.answer = .failure }
        if entrance == .prefetch { outcome.answer = nil }
        return outcome
    }

    @Test(arguments: LoadEntrance.allCases, RowFault.allCases)
    func `answers, stored entries and statistics agree`(entrance: LoadEntrance, fault: RowFault) throws {
        for kind in CacheKind.allCases {
            for loader in LoaderKind.allCases {
                try simulateNodes(1) { shared, nodes in
                    let scene = try Scene(kind, loader: loader, fault: fault, in: nodes[0].caches, clock: shared.clock)
                    let outcome = try await scene.outcome(of: entrance)
                    #expect(outcome == Self.expected(of: fault, at: entrance), "\(kind), \(loader)")
                }
            }
        }
    }
}
