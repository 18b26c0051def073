// SPDX-License-Identifier: Apache-2.0

import HoldfastCore
import HoldfastSQLiteLocks
import HoldfastTestSupport
import HoldfastTesting
import Testing

/// Locks that many hold or wait for, in a file.
@Suite("Crowds in the SQLite store", .timeLimit(.minutes(15)))
struct CrowdsOnSQLiteTests {
    private struct Crowd {
        let store: SQLiteLockStore
        let mode: LockMode
        private var generator: SeededGenerator
        private var serial: UInt64 = 0

        init(_ store: SQLiteLockStore, _ mode: LockMode, seed: UInt64 = 1) {
            (self.store, self.mode, self.generator) = (store, mode, SeededGenerator(seed: seed))
        }

        mutating func request(_ mode: LockMode? = nil, lease: Duration = .seconds(3600), priority: Int = 0)
            -> LockRequest
        {
            self.serial += 1
            return LockRequest(
                id: RequestID(using: &self.generator),
                resource: "crowd",
                mode: mode ?? self.mode,
                owner: OwnerID(process: Make.process, serial: self.serial),
                lease: lease,
                // Real time passes for the store alone.
                claimTimeout: lease
            )
        }

        /// What SQLite does for one more that comes and goes.
        mutating func work(_ mode: LockMode? = nil) async throws -> Int {
            _ = try await self.store.withdraw(self.request(mode).key)
            let one = self.request(mode)
            let before = try await self.store.steps()
            _ = try await self.store.acquire(one)
            _ = try await self.store.renew([Renewal(key: one.key, lease: .seconds(60))])
            _ = try await self.store.withdraw(one.key)
            return try await self.store.steps() - before
        }

        mutating func grow(by count: Int) async throws {
            for _ in 0..<count { _ = try await self.store.acquire(self.request()) }
        }
    }

    @Test(
        "One more costs the same beside 120 others and beside 1,500",
        arguments: [.shared, .permit(of: 5000), .exclusive] as [LockMode]
    )
    func work(mode: LockMode) async throws {
        try await Self.withFile { path in
            var crowd = Crowd(SQLiteLockStore(path: path), mode)
            try await crowd.grow(by: 120)
            let (few, fewBehind) = (try await crowd.work(), try await crowd.work(.exclusive))
            try await crowd.grow(by: 1380)
            let (many, manyBehind) = (try await crowd.work(), try await crowd.work(.exclusive))
            #expect(many <= few + few / 4, "\(few) steps beside 120, \(many) beside 1,500")
            #expect(
                manyBehind <= fewBehind + fewBehind / 4,
                "\(fewBehind) steps behind 120, \(manyBehind) behind 1,500"
            )
        }
    }

    @Test("Random commands in a crowd get the replies of LockTable", arguments: 0..<6 as Range<UInt64>)
    func model(seed: UInt64) async throws {
        try await Self.withFile { path in
            let store = SQLiteLockStore(path: path)
            var generator = SeededGenerator(seed: seed)
            let modes: [LockMode] =
                seed % 2 == 0 ? [.shared, .shared, .shared, .update, .exclusive] : [.permit(of: 130)]
            var crowd = Crowd(store, modes[0], seed: seed)
            var (model, now, signals) = (LockTable(), Timestamp.zero, [StoreSignal]())
            var known: [LockRequest] = []
            for step in 0..<500 {
                now = now.advanced(by: .microseconds(1))
                // First a crowd, then anything.
                let isNew = step < 125 || generator.chance(0.4)
                let mode = step < 125 ? modes[0] : modes.randomElement(using: &generator) ?? modes[0]
                let request =
                    isNew ? crowd.request(mode, lease: .seconds(3600 + step)) : known.randomElement(using: &generator)
                guard let request else { continue }
                if isNew { known.append(request) }
                switch isNew ? 0 : Int.random(in: 0..<5, using: &generator) {
                case 0, 1:
                    let found = try await store.acquire(request)
                    let expected = try model.acquire(request, at: now, signals: &signals)
                    #expect(Self.shape(found) == Self.shape(expected), "seed \(seed), step \(step)")
                case 2:
                    let found = try await store.release(request.key)
                    #expect(
                        found == model.release(request.key, at: now, signals: &signals),
                        "seed \(seed), step \(step)"
                    )
                case 3:
                    let found = try await store.withdraw(request.key)
                    #expect(
                        found == model.withdraw(request.key, at: now, signals: &signals),
                        "seed \(seed), step \(step)"
                    )
                default:
                    let renewal = Renewal(key: request.key, lease: .seconds(3600 + step))
                    let found = try await store.renew([renewal])
                    #expect(found == [model.renew(renewal, at: now, signals: &signals)], "seed \(seed), step \(step)")
                }
            }
            let (found, expected) = (try await store.status(of: "crowd"), model.status(of: "crowd", at: now))
            #expect(found.holders.map(\.reference) == expected.holders.map(\.reference))
            #expect(found.waiters.map(\.reference) == expected.waiters.map(\.reference))
        }
    }

    private static func shape(_ reply: AcquireReply) -> String {
        switch reply {
        case .granted: "granted"
        case .finished: "finished"
        case .busy(let blockers): "busy \(Self.shape(blockers))"
        case .waiting(let place): "waiting \(place.position) \(Self.shape(place.blockers))"
        }
    }

    /// Which hundred of a crowd are named depends on when their leases end, and real time passes for the store alone.
    private static func shape(_ blockers: [Holder]) -> String {
        blockers.count < Limits.maximumBlockers ? "\(blockers.map { $0.reference ?? "" })" : "\(blockers.count)"
    }

    private static func withFile(_ body: (String) async throws -> Void) async throws {
        let directory = try TemporaryDirectory.make(prefix: "holdfast-crowd-")
        defer { TemporaryDirectory.remove(directory) }
        try await body("\(directory)/locks.db")
    }
}
