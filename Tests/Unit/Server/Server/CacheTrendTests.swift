// SPDX-License-Identifier: Apache-2.0

import Foundation
import HoldfastCache
import Testing

@testable import HoldfastViews

/// The calls of one cache in 5 s.
private typealias Traffic = [CacheFigures.Name: Int64]

/// An operator that looks at one process every 5 s.
private struct Watcher {
    private var roster = ProcessRoster()
    private var totals: Traffic = [:]
    private var now: Int64 = 0

    /// Returns the problems of each verdict while the cache has this traffic.
    @discardableResult
    mutating func watch(_ traffic: Traffic, seconds: Int) throws -> [[HealthProblem.Kind]] {
        try (0..<seconds / 5).map { _ in
            self.totals.merge(traffic, uniquingKeysWith: +)
            self.now += 5_000_000_000
            var status = TierStatus()
            self.roster.add([try self.report()], to: &status, at: self.now)
            var seen = Observations.well
            seen.caches = .seen(status)
            return HealthVerdict(seen).problems.map(\.kind)
        }
    }

    private func report() throws -> ProcessReport {
        let figures = self.totals.map { #""\#($0.key.rawValue)":\#($0.value)"# }.joined(separator: ",")
        let text = """
            {"id":"a","name":"shop","listening":true,"failing":[],"omitted":0,"caches":[
            {"name":"products","shared":true,"sampled":0,"hot":[],"letters":[],"figures":{\(figures)}}]}
            """
        return try JSONDecoder().decode(ProcessReport.self, from: Data(text.utf8))
    }
}

@Suite("The trends of caches in the verdict")
struct CacheTrendTests {
    private static let usual: Traffic = [.reads: 20, .misses: 1, .loads: 1, .loadMilliseconds: 100]
    private static let troubles: [HealthProblem.Kind: Traffic] = [
        .hitRatioFell: [.reads: 2000, .misses: 1500],
        .loadsSlow: [.reads: 20, .misses: 1, .loads: 10, .loadMilliseconds: 50000],
        .memoryFull: [.reads: 2000, .misses: 100, .evictions: 1900],
    ]

    @Test(arguments: [HealthProblem.Kind.hitRatioFell, .loadsSlow, .memoryFull], [true, false])
    func `a trend is a problem while it lasts, and ends within a minute of its cause`(
        kind: HealthProblem.Kind,
        areCallsOver: Bool
    ) throws {
        let trouble = try #require(Self.troubles[kind])
        var watcher = Watcher()
        #expect(try watcher.watch(Self.usual, seconds: 900).allSatisfy(\.isEmpty))
        try watcher.watch(trouble, seconds: 60)
        #expect(try watcher.watch(trouble, seconds: 120).allSatisfy { $0 == [kind] })

        let afterwards = areCallsOver ? [:] : Self.usual
        try watcher.watch(afterwards, seconds: 55)
        #expect(try watcher.watch(afterwards, seconds: 600).allSatisfy(\.isEmpty))
    }

    @Test func `a hit ratio that stays low is a problem in a quiet cache too`() throws {
        let low: Traffic = [.reads: 10, .misses: 4]
        var watcher = Watcher()
        try watcher.watch([.reads: 100, .misses: 5], seconds: 3600)
        try watcher.watch(low, seconds: 610)
        #expect(try watcher.watch(low, seconds: 600).allSatisfy { $0 == [.hitRatioFell] })
    }

    @Test(arguments: [HealthProblem.Kind.hitRatioFell, .memoryFull])
    func `the few reads that warm a cache again do not prolong the problem of a rush`(kind: HealthProblem.Kind) throws {
        var watcher = Watcher()
        try watcher.watch(Self.usual, seconds: 900)
        #expect(try watcher.watch(#require(Self.troubles[kind]), seconds: 60).last == [kind])
        let warming: Traffic = [.reads: 20, .misses: 15, .evictions: 15]
        try watcher.watch(warming, seconds: 55)
        #expect(try watcher.watch(warming, seconds: 60).allSatisfy(\.isEmpty))
    }
}
