// SPDX-License-Identifier: Apache-2.0

import HoldfastKit
import HoldfastTestSupport
import Testing

#if canImport(FoundationEssentials)
import FoundationEssentials
#else
import Foundation
#endif

/// Holdfast's part of the recipes for scheduled jobs, swift-jobs and consumers in Docs/Vapor.md.
@Suite struct JobRecipeTests {
    /// 2026-01-01 03:00 UTC.
    private static let three = Date(timeIntervalSince1970: 1_767_236_400)

    private static func nameOfRun(at now: Date) throws -> Resource {
        let time = try #require(try Schedule.cron("0 3 * * *").next(after: now - 12 * 3600))
        return try "shop/report/\(Int(time.timeIntervalSince1970))"
    }

    private static func runJob(
        on holdfast: HoldfastService,
        at now: Date,
        _ job: @escaping @Sendable () async throws -> Void
    ) async throws {
        try await holdfast.locks.once(Self.nameOfRun(at: now), keptFor: .seconds(86_400)) { _ in try await job() }
    }

    private static func consume(
        _ id: String,
        on holdfast: HoldfastService,
        _ book: @escaping @Sendable () async throws -> Void
    ) async throws {
        try await holdfast.locks.once("shop/messages/\(id)", keptFor: .seconds(86_400)) { _ in
            try await holdfast.locks.withLock("shop/accounts/7") { _ in try await book() }
        }
    }

    @Test(arguments: [-43_199, -3600, -0.1, 0, 0.1, 61, 43_199] as [Double])
    func timersThatFireEarlyOrLateNameTheSameRun(offset: Double) throws {
        #expect(try Self.nameOfRun(at: Self.three + offset).name == "shop/report/1767236400")
    }

    @Test(arguments: Replicas.Store.allCases)
    func eachTimeOfTheScheduleHasOneRun(store: Replicas.Store) async throws {
        try await Replicas.run(on: store) { replicas in
            let effects = Effects()
            async let early: Void = Self.runJob(on: replicas.first, at: Self.three - 0.1) {
                effects.add("early")
                try await replicas.waitForWaiter(of: Self.nameOfRun(at: Self.three))
            }
            try await effects.wait(for: "early")
            try await Self.runJob(on: replicas.second, at: Self.three + 0.1) { effects.add("waiting") }
            try await early
            try await Self.runJob(on: replicas.second, at: Self.three + 600) { effects.add("late") }
            try await Self.runJob(on: replicas.second, at: Self.three + 86_400) { effects.add("next day") }
            #expect(effects.all == ["early", "next day"])
        }
    }

    @Test(arguments: Replicas.Store.allCases)
    func aWaitingReplicaTakesOverTheRunOfOneThatShutsDown(store: Replicas.Store) async throws {
        try await Replicas.run(on: store) { replicas in
            let effects = Effects()
            async let first: Void? = try? Self.runJob(on: replicas.first, at: Self.three) {
                effects.add("first")
                try await effects.wait(for: "the cancellation")
            }
            try await effects.wait(for: "first")
            async let second: Void = Self.runJob(on: replicas.second, at: Self.three) { effects.add("second") }
            try await replicas.waitForWaiter(of: Self.nameOfRun(at: Self.three))
            await replicas.first.shutDown()
            try await second
            #expect(await first == nil)
            #expect(effects.all == ["first", "second"])
        }
    }

    @Test(arguments: Replicas.Store.allCases)
    func aMessageIsBookedAgainOnlyAfterAFailure(store: Replicas.Store) async throws {
        try await Replicas.run(on: store) { replicas in
            let effects = Effects()
            await #expect(throws: WorkFailure.self) {
                try await Self.consume("a", on: replicas.first) { throw WorkFailure() }
            }
            async let slow: Void = Self.consume("a", on: replicas.second) {
                effects.add("booked")
                try await replicas.waitForWaiter(of: "shop/messages/a")
            }
            try await effects.wait(for: "booked")
            try await Self.consume("a", on: replicas.first) { effects.add("after the visibility timeout") }
            try await slow
            try await Self.consume("a", on: replicas.first) { effects.add("after a lost acknowledgement") }
            #expect(effects.all == ["booked"])
        }
    }

    @Test(arguments: Replicas.Store.allCases)
    func twoMessagesForOneAccountTakeTurns(store: Replicas.Store) async throws {
        try await Replicas.run(on: store) { replicas in
            let effects = Effects()
            async let first: Void = Self.consume("a", on: replicas.first) {
                effects.add("a began")
                try await replicas.waitForWaiter(of: "shop/accounts/7")
                effects.add("a ended")
            }
            try await effects.wait(for: "a began")
            try await Self.consume("b", on: replicas.second) { effects.add("b") }
            try await first
            #expect(effects.all == ["a began", "a ended", "b"])
        }
    }
}
