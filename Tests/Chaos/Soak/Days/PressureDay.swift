// SPDX-License-Identifier: Apache-2.0

import HoldfastTesting
import Synchronization

/// The day of pressure: a calm morning, and then episodes after each of which the service can recover.
struct PressureDay {
    /// Traffic that leaves processor time to spare, and keeps its pace and its mix when the service is slow.
    static let mix = Traffic.Mix(
        visitors: 0,
        newVisitorsPerSecond: 1.5,
        bookingInterval: .milliseconds(250),
        editors: 1,
        hasBursts: false
    )

    let servers: Servers
    let fleet: Fleet
    let causes: PressureCauses

    func run(_ plan: [[Pressure]], seed: UInt64) async throws {
        var random = SeededGenerator(seed: seed)
        try await self.morning()
        for pressures in plan {
            if pressures == [.holder] || pressures == [.writer] { try await self.awaitWellVerdict() }
            note("pressure: \(pressures.name)")
            let period = try await self.servers.measure { try await self.causes.apply(pressures, using: &random) }
            self.fleet.history.withLock { $0.episodes.append(History.Episode(pressures: pressures, period: period)) }
            if pressures.contains(.table) { try await self.causes.loadSalesInEachReplica() }
            let end = period.time.upperBound + Judge.afterPressure.upperBound
            try await Task.sleep(for: .seconds(max(0, end - History.now)))
        }
    }

    /// Lets single calls fail, and lasts long enough for an alert; the half with warm caches is the judge's baseline.
    private func morning() async throws {
        note("pressure: a calm morning")
        try await self.awaitWellVerdict()
        try await self.servers.database.run("REVOKE ALL ON sale, cart FROM shop")
        await self.callBackOffice(mayFail: true)
        try await self.servers.database.run("GRANT ALL ON sale, cart TO shop")
        try await Task.sleep(for: .seconds(Judge.timeToAlert / 2))
        let calm = try await self.servers.measure { try await Task.sleep(for: .seconds(Judge.timeToAlert / 2)) }
        self.fleet.history.withLock { $0.calm = calm }
        await self.callBackOffice(mayFail: false)
    }

    private func callBackOffice(mayFail: Bool) async {
        await self.fleet.call(ShopRequest(path: "/sales", mayFail: mayFail), at: 0)
        await self.fleet.call(ShopRequest(method: "PUT", path: "/carts/0", mayFail: mayFail), at: 0)
    }

    /// Waits for the end of an alarm, which could hide that the next is missing; the judge finds one that stays.
    private func awaitWellVerdict() async throws {
        try await wait(atMost: .seconds(Judge.timeToBeWell + 3)) { self.fleet.isWell }
    }
}
