// SPDX-License-Identifier: Apache-2.0

import HoldfastKit
import HoldfastTestSupport
import Testing

#if canImport(FoundationEssentials)
import FoundationEssentials
#else
import Foundation
#endif

/// Holdfast's part of the recipes for scheduled jobs, swift-jobs and consumers in Docs/Locks/Jobs.md.
@Suite struct JobRecipeTests {
    private static func consume(
        _ id: String,
        on holdfast: HoldfastService,
        _ book: @escaping @Sendable () async throws -> Void
    ) async throws {
        try await holdfast.locks.once("shop/messages/\(id)", keptFor: .seconds(86_400)) { _ in
            try await holdfast.locks.withLock("shop/accounts/7") { _ in try await book() }
        }
    }

    @Test(arguments: Replicas.Store.allCases)
    func aReplicaRestartsTheRunOfOneThatShutsDown(store: Replicas.Store) async throws {
        try await Replicas.run(on: store) { replicas in
            let (effects, often) = (Effects(), try Schedule.interval(.seconds(60)))
            try replicas.first.schedule("shop/report", every: often) { run in
                effects.add("first \(run.time)")
                try await effects.wait(for: "the cancellation")
            }
            try await eventually { !effects.all.isEmpty }
            await replicas.first.shutDown()
            try replicas.second.schedule("shop/report", every: often) { effects.add("second \($0.time)") }
            try await eventually { effects.all.count > 1 }
            #expect(effects.all[1].dropFirst(7) == effects.all[0].dropFirst(6))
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
