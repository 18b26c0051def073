// SPDX-License-Identifier: Apache-2.0

import HoldfastTestSupport
import HoldfastTesting

/// Clients that arrive at their own pace, however slow the service is.
struct Arrivals: Sendable {
    /// What one client does; it throws only when it is cancelled.
    typealias Client = @Sendable (inout SeededGenerator) async throws -> Void

    let perSecond: Double
    let seed: UInt64

    /// Starts clients until it is cancelled; after a delay of its own, it catches up.
    func run(_ client: @escaping Client) async {
        var random = SeededGenerator(seed: self.seed)
        var next = History.now
        await withDiscardingTaskGroup { group in
            while true {
                next += Double.random(in: 0.5...1.5, using: &random) / self.perSecond
                let pause = next - History.now
                if pause > 0 { try? await Task.sleep(for: .seconds(max(pause, 0.01))) }
                guard !Task.isCancelled else { return }
                group.addTask { [generator = random.fork()] in
                    var generator = generator
                    try? await client(&generator)
                }
            }
        }
    }

    /// Starts clients during some work, waits for the calls that they have begun, and returns when the work ended.
    func run(_ client: @escaping Client, during work: () async throws -> Void) async throws -> Double {
        try await withThrowingDiscardingTaskGroup { group in
            group.addTask { await self.run(client) }
            try await work()
            group.cancelAll()
            return History.now
        }
    }
}
