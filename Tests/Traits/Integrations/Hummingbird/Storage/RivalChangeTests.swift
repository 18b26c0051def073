// SPDX-License-Identifier: Apache-2.0

#if Hummingbird
import CacheTestSupport
import Foundation
import HoldfastCache
import HoldfastFileCache
import HoldfastHummingbird
import HoldfastKit
import HoldfastPostgresCache
import HoldfastTestSupport
import Hummingbird
import PostgresTestSupport
import Testing

@Suite(
    "A change counts once, whatever happens on its way from the tier to the table",
    .serialized,
    .timeLimit(.minutes(15))
)
final class RivalChangeTests: Sendable {
    enum Store: CaseIterable { case directory, postgres }

    /// What makes the tier forget the first change, and which change then reaches the table first.
    struct Course: Sendable {
        let losesEntries: Bool
        let winner: Int

        static let all = [false, true].flatMap { loses in (0...1).map { Course(losesEntries: loses, winner: $0) } }
    }

    private let schema = SharedServers.uniqueName()
    private let directory = FileManager.default.temporaryDirectory.appending(path: "holdfast-\(UUID())")

    deinit { try? FileManager.default.removeItem(at: self.directory) }

    @Test(arguments: Store.allCases, Course.all)
    func `a code is taken once`(from store: Store, in course: Course) async throws {
        let driver = try await HoldfastPersistDriver(self.makeTier(store))
        try await driver.create(key: "code", value: 7)
        let taken = try await self.compete(on: store, in: course) { driver, _ in try await driver.take(key: "code") }
        #expect(taken == [7, nil])
        #expect(try await driver.get(key: "code", as: Int.self) == nil)
    }

    @Test(arguments: Store.allCases, Course.all)
    func `a key is created once, and the other value is nowhere`(in store: Store, in course: Course) async throws {
        let created = try await self.compete(on: store, in: course) { driver, number in
            do {
                try await driver.create(key: "code", value: number)
                return number
            } catch let error as PersistError where error == .duplicate {
                return nil
            }
        }
        #expect(created == [course.winner, nil])
        let tier = try await self.makeTier(store)
        #expect(try await HoldfastPersistDriver(tier).get(key: "code", as: Int.self) == course.winner)
        // Without its table, a driver shows what remains when the row has ended.
        let remains = try await HoldfastPersistDriver(ForwardingTier(inner: tier)).get(key: "code", as: Int.self)
        #expect(remains != 1 - course.winner)
    }

    @Test(arguments: Store.allCases)
    func `a code is not taken twice while all values are removed`(from store: Store) async throws {
        let driver = try await HoldfastPersistDriver(self.makeTier(store))
        try await driver.create(key: "code", value: 7)
        let course = Course(losesEntries: false, winner: 0)
        let taken = try await self.compete(on: store, in: course, meanwhile: driver.removeAll) { driver, _ in
            try await driver.take(key: "code")
        }
        #expect(taken == [nil, nil])
    }

    @Test(arguments: Store.allCases)
    func `a code that was taken and removed with all values is not created again`(in store: Store) async throws {
        let driver = try await HoldfastPersistDriver(self.makeTier(store))
        let slow = try await PausingTier(self.makeTier(store), after: .write)
        async let creation: Void = HoldfastPersistDriver(slow).create(key: "code", value: 7)
        await slow.waitForPause()
        #expect(try await ReleasedDriver(self.makeTier(store)).take("code") == 7)
        try await driver.removeAll()
        slow.resume()
        // The table no longer tells whether the value has counted.
        #expect((try? await creation) == nil)
        #expect(try await driver.get(key: "code", as: Int.self) == nil)
    }

    @Test(arguments: Store.allCases)
    func `a change counts only when the table has it`(in store: Store) async throws {
        let driver = try await HoldfastPersistDriver(self.makeTier(store))
        try await driver.create(key: "code", value: 1)
        let slow = try await PausingTier(self.makeTier(store), after: .write)
        async let change: Void = HoldfastPersistDriver(slow).set(key: "code", value: 2)
        await slow.waitForPause()
        #expect(try await driver.get(key: "code", as: Int.self) == 1)
        try await driver.set(key: "code", value: 3)
        slow.resume()
        try await change
        #expect(try await driver.get(key: "code", as: Int.self) == 2)
    }

    @Test(arguments: Store.allCases)
    func `an invalidation during a read does not remove a value whose writer has returned`(in store: Store) async throws
    {
        let writer = try await PausingTier(self.makeTier(store), after: .write)
        let reader = try await PausingTier(self.makeTier(store), after: .read)
        async let creation: Void = HoldfastPersistDriver(writer).create(key: "code", value: 7)
        await writer.waitForPause()
        async let value = HoldfastPersistDriver(reader).get(key: "code", as: Int.self)
        await reader.waitForPause()
        writer.resume()
        try await creation
        try await self.forgetChange(in: store, byLoss: false)
        reader.resume()
        #expect(try await value == nil, "the read has begun before the write counted")
        #expect(try await HoldfastPersistDriver(self.makeTier(store)).get(key: "code", as: Int.self) == 7)
    }

    @Test(arguments: Store.allCases)
    func `a session stays removed although the tier has lost its tombstone`(in store: Store) async throws {
        try await HoldfastPersistDriver(self.makeTier(store)).create(key: "hbs.id", value: 1)
        let slow = try await PausingTier(self.makeTier(store), after: .write)
        async let removal: Void = HoldfastPersistDriver(slow).remove(key: "hbs.id")
        await slow.waitForPause()
        try await self.forgetChange(in: store, byLoss: true)
        let tier = try await self.makeTier(store)
        try await HoldfastPersistDriver(tier).set(key: "hbs.id", value: 2, expires: .seconds(86_400))
        slow.resume()
        try await removal
        #expect(try await HoldfastPersistDriver(tier).get(key: "hbs.id", as: Int.self) == nil)
        #expect(try await HoldfastPersistDriver(ForwardingTier(inner: tier)).get(key: "hbs.id", as: Int.self) == nil)
    }

    /// Lets two processes change the tier and then the table, and returns their results, first that of the winner.
    private func compete(
        on store: Store,
        in course: Course,
        meanwhile: () async throws -> Void = {},
        change: @escaping @Sendable (HoldfastPersistDriver, Int) async throws -> Int?
    ) async throws -> [Int?] {
        try await withThrowingTaskGroup(of: Int?.self) { group in
            var tiers: [PausingTier] = []
            for number in 0...1 {
                let tier = try await PausingTier(self.makeTier(store), after: .write)
                tiers.append(tier)
                group.addTask { try await change(HoldfastPersistDriver(tier), number) }
                await tier.waitForPause()
                if number == 0 { try await self.forgetChange(in: store, byLoss: course.losesEntries) }
            }
            try await meanwhile()
            var results: [Int?] = []
            for number in [course.winner, 1 - course.winner] {
                tiers[number].resume()
                results.append(try await group.next() ?? nil)
                // A read corrects the copy in the tier.
                _ = try await HoldfastPersistDriver(self.makeTier(store)).get(key: "code", as: Int.self)
            }
            return results
        }
    }

    private func makeTier(_ store: Store) async throws -> any VolatileTier {
        switch store {
        case .directory: try FileCacheTier(directory: self.directory.path)
        case .postgres: try await PostgresCacheTier(PostgresPool(url: PostgresRoute.direct.url(schema: self.schema)))
        }
    }

    private func forgetChange(in store: Store, byLoss: Bool) async throws {
        guard byLoss else {
            _ = try await self.makeTier(store).invalidate(.all, in: "persist", keepFor: .seconds(3600))
            return
        }
        switch store {
        case .directory: try FileManager.default.removeItem(at: self.directory.appending(path: "cache.db"))
        case .postgres: try await SharedServers.postgres.value.execute(#"TRUNCATE "\#(self.schema)".cache_entries"#)
        }
    }
}
#endif
