// SPDX-License-Identifier: Apache-2.0

#if Hummingbird || Vapor
import Holdfast
import Synchronization

/// Ends work that has waited too long for one read from a client, or for one write to it.
package final class StallWatch: Sendable {
    private let limit: Duration
    /// When the present wait for the client began; `nil` while the work does something else.
    private let waitingSince = Mutex<ContinuousClock.Instant?>(nil)

    private init(limit: Duration) { self.limit = limit }

    /// Runs work, and cancels it and throws an error when it stalls.
    package static func run<Result>(
        limit: Duration,
        failure: any Error,
        work: (StallWatch) async throws -> Result
    ) async throws -> Result {
        let watch = StallWatch(limit: limit)
        return try await lend {
            try await work(watch)
        } to: { work in
            try await withThrowingTaskGroup(of: Void.self) { group in
                defer { group.cancelAll() }
                group.addTask { try await work.run() }
                group.addTask {
                    try await watch.awaitStall()
                    throw failure
                }
                try await group.next()
            }
        }
    }

    /// Makes a call that waits for the client.
    package func waiting<Result>(for call: () async throws -> Result) async rethrows -> Result {
        self.waitingSince.withLock { $0 = .now }
        defer { self.waitingSince.withLock { $0 = nil } }
        return try await call()
    }

    private func awaitStall() async throws {
        while case let end = (self.waitingSince.withLock { $0 } ?? .now) + self.limit, ContinuousClock.now < end {
            try await Task.sleep(until: end)
        }
    }
}
#endif
