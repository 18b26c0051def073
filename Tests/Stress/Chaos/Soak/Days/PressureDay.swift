// SPDX-License-Identifier: Apache-2.0

import HoldfastTestSupport
import HoldfastTesting
import Synchronization

/// The day of pressure: a calm morning, and then episodes after each of which the service can recover.
struct PressureDay {
    let servers: Servers
    let fleet: Fleet
    let causes: PressureCauses

    /// Light traffic that keeps its pace and its mix when the service is slow; Redlock's three servers get half of it.
    var mix: Traffic.Mix {
        Traffic.Mix(
            visitors: 0,
            newVisitorsPerSecond: 1.5,
            bookingInterval: .milliseconds(250),
            editors: 1,
            burstSize: 0
        ).divided(by: self.servers.redlock == nil ? 1 : 2)
    }

    func run(_ plan: [[Pressure]], seed: UInt64) async throws {
        var random = SeededGenerator(seed: seed)
        try await self.morning()
        for pressures in plan {
            if pressures.isLasting { try await self.awaitWellVerdict() }
            note("pressure: \(pressures.name)")
            var end = 0.0
            let period = try await self.servers.measure { end = try await self.causes.apply(pressures, using: &random) }
            let episode = History.Episode(pressures: pressures, period: period, end: end)
            self.fleet.history.withLock { $0.episodes.append(episode) }
            try await self.recover(from: episode)
        }
    }

    /// Lets all hangs happen at once, and waits for what must happen at any speed; it throws if the service is stuck.
    ///
    /// The rest of the service makes progress meanwhile, the verdict names the holder and the writer, and all works afterwards.
    func runShort(seed: UInt64, awaitingProgress awaitProgress: () async throws -> Void) async throws {
        nonisolated(nonsending) func hang(_ pressures: ArraySlice<Pressure>) async throws {
            guard let first = pressures.first else {
                try await awaitProgress()
                for subject in ["shop/warehouse", "carts"] { try await self.awaitProblem(of: subject) }
                return
            }
            try await self.causes.hang(first, seed: seed) { try await hang(pressures.dropFirst()) }
        }
        note("pressure: \(Pressure.hangs.name)")
        try await hang(Pressure.hangs[...])
        guard try await wait(atMost: .seconds(300), until: { await self.causes.callWhatHung() }) else {
            throw Failure("the service is stuck: calls that have hung still fail after the pressure")
        }
        try await awaitProgress()
    }

    private func awaitProblem(of subject: String) async throws {
        let isSeen = try await wait(atMost: .seconds(300)) {
            self.fleet.history.withLock { $0.verdicts }.contains { $0.problems.joined().contains(subject) }
        }
        guard isSeen else { throw Failure("no verdict names \(subject), whose callers hang") }
    }

    /// Waits until the judge has its time of recovery, and up to 30 s more, so that no trouble spoils the next episode.
    private func recover(from episode: History.Episode) async throws {
        if episode.pressures.contains(.table) { try await self.causes.loadSalesInEachReplica() }
        try await Task.sleep(for: .seconds(max(0, episode.recovery.lowerBound - History.now)))
        if episode.pressures.hasHang { await self.causes.callWhatHung() }
        try await Task.sleep(for: .seconds(max(0, episode.recovery.upperBound - History.now)))
        if episode.pressures.contains(.rush) {
            // Until the entries of the rush are gone, the replicas revalidate them and PostgreSQL sweeps them.
            // That would count as work of the next episode.
            try await Task.sleep(for: .seconds(max(0, episode.end + Judge.timeToShrink - History.now)))
        }
        for _ in 0..<6 {
            let recent = History.now - 5...History.now
            if Judge(self.fleet.history.withLock { $0 }).callsWorseThanInCalm(during: recent).isEmpty { return }
            try await Task.sleep(for: .seconds(5))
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
