// SPDX-License-Identifier: Apache-2.0

import HoldfastTestSupport
import HoldfastTesting
import Synchronization

/// Finds the rate that the service can take, and then sends three times as many clients.
struct Rush: Sendable {
    private static let seconds = 30.0
    private static let clientsOfTrials = [48, 160]
    /// The time over which each rate is taken. A slow store answers in waves, which would inflate that of a shorter time.
    private static let secondsOfRate = 10.0
    private static let secondsOfTrial = 1 + secondsOfRate
    private static let patienceOfTrials = 4.0
    /// The longest time until the last client arrives; a trial waits for its last calls.
    static let secondsWithTrials = seconds + Double(clientsOfTrials.count) * (secondsOfTrial + patienceOfTrials)

    let fleet: Fleet
    let traffic: Traffic

    /// Returns when the last client arrived.
    func run(seed: UInt64) async throws -> Double {
        var random = SeededGenerator(seed: seed)
        var best = 1.0
        for clients in Self.clientsOfTrials {
            // The queues fill in the first second.
            let trial = History.now + 1...History.now + Self.secondsOfTrial
            await self.traffic.crowd(
                of: clients,
                until: trial.upperBound,
                leavingAfter: Self.patienceOfTrials,
                using: &random,
                reading: Self.row
            )
            best = max(best, self.rate(during: trial))
        }
        let start = History.now
        let end = try await Arrivals(perSecond: 3 * best, seed: random.next()).run(self.visit) {
            try await Task.sleep(for: .seconds(Self.seconds))
        }
        // The service can be at its best in a part of the rush.
        for part in stride(from: start, to: start + Self.seconds, by: Self.secondsOfRate) {
            best = max(best, self.rate(during: part...part + Self.secondsOfRate))
        }
        self.fleet.history.withLock {
            $0.rushes.append(History.Rush(time: start...start + Self.seconds, bestRate: best))
        }
        return end
    }

    private func rate(during time: ClosedRange<Double>) -> Double {
        self.fleet.history.withLock { $0 }.answersPerSecond(during: time)
    }

    /// Returns a popular row or one of the long tail, so that the rush does not get easier as the caches fill.
    @Sendable private static func row(_ random: inout SeededGenerator) -> Int {
        random.chance(0.5) ? random.popularRow() : random.number(in: Servers.longTail)
    }

    /// A client gives up after 2 to 4 s, and tries once more a second later.
    @Sendable private func visit(_ random: inout SeededGenerator) async throws {
        let request = self.traffic.read(around: Self.row(&random), &random)
        let patience = Double.random(in: 2...4, using: &random)
        let replica = random.number(in: 1...Fleet.size)
        if await self.fleet.call(request, at: replica, leavingAfter: patience).call.outcome == .succeeded { return }
        try await Task.sleep(for: .seconds(1))
        await self.fleet.call(request, at: replica + 1, leavingAfter: patience)
    }
}
