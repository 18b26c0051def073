// SPDX-License-Identifier: Apache-2.0

import HoldfastCore

extension CacheClock {
    /// Runs a tier or a bus, and runs it again after each error, until it returns or the task is cancelled.
    ///
    /// - Parameters:
    ///   - run: Runs it.
    ///   - onError: Reports an error.
    func keepRunning(_ run: () async throws -> Void, onError: (any Error) -> Void) async {
        var pauses = RetrySchedule(base: .milliseconds(250), cap: .seconds(5))
        var generator = SystemRandomNumberGenerator()
        while !Task.isCancelled {
            do {
                return try await run()
            } catch {
                guard !Task.isCancelled else { return }
                onError(error)
                try? await self.sleeper.sleep(for: pauses.next(using: &generator))
            }
        }
    }
}
