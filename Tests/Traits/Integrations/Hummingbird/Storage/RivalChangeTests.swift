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
import WebTestSupport

@Suite("A change has one home, and counts once", .serialized, .timeLimit(.minutes(15)))
final class RivalChangeTests: Sendable {
    enum Store: CaseIterable { case directory, postgres }

    private let schema = SharedServers.uniqueName()
    private let directory = FileManager.default.temporaryDirectory.appending(path: "holdfast-\(UUID())")

    deinit { try? FileManager.default.removeItem(at: self.directory) }

    @Test(arguments: Store.allCases)
    func `the tier gets no copy`(in store: Store) async throws {
        let tier = try await self.makeTier(store)
        try await HoldfastPersistDriver(tier).create(key: "code", value: 7)
        #expect(try await tier.keys(in: "persist", prefix: "", after: nil).keys == [])
        #expect(try await HoldfastPersistDriver(tier).take("code") == 7)
        #expect(try await HoldfastPersistDriver(tier).take("code") == nil)
    }

    @Test(arguments: Store.allCases)
    func `one of many writers over the same row wins`(in store: Store) async throws {
        let driver = try await HoldfastPersistDriver(self.makeTier(store))
        for key in (0..<10).map(String.init) {
            let winners = try await race(16) { try await driver.create(key, code: $0) ? $0 : nil }
            #expect(winners.count == 1)
            #expect(try await race(16) { _ in try await driver.take(key) } == winners)
        }
    }

    @Test(arguments: Store.allCases)
    func `an earlier value that is copied while all values are removed stays removed`(in store: Store) async throws {
        let tier = try await self.makeTier(store)
        try await HoldfastPersistDriver(OpaqueTier(base: tier)).create(key: "code", value: 7)
        let slow = try await PausingTier(self.makeTier(store), after: .read)
        async let value = HoldfastPersistDriver(slow).get(key: "code", as: Int.self)
        await slow.waitForPause()
        try await HoldfastPersistDriver(tier).removeAll()
        slow.resume()
        #expect(try await value == nil)
        #expect(try await HoldfastPersistDriver(tier).take("code") == nil)
    }

    private func makeTier(_ store: Store) async throws -> any VolatileTier {
        switch store {
        case .directory: try FileCacheTier(directory: self.directory.path)
        case .postgres: try await PostgresCacheTier(PostgresPool(url: PostgresRoute.direct.url(schema: self.schema)))
        }
    }
}
#endif
