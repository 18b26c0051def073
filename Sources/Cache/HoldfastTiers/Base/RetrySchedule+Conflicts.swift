// SPDX-License-Identifier: Apache-2.0

package import HoldfastCore

extension RetrySchedule {
    private struct Overtaken: Error {}

    /// Repeats a read and a conditional write, which returns `nil` when another writer was faster.
    ///
    /// - Throws: The error of an attempt, or ``CacheError`` with code ``CacheError/Code/conflict``.
    package func untilWritten<Result>(
        on clock: any LeaseClock,
        attempts: Int = CacheLimits.maximumAttempts,
        immediate: Int = 0,
        _ attempt: () async throws -> Result?
    ) async throws -> Result {
        do {
            return try await self.retrying(
                attempts: attempts,
                immediate: immediate,
                while: { $0 is Overtaken },
                sleep: { try await clock.sleep(for: $0) },
                {
                    guard let result = try await attempt() else { throw Overtaken() }
                    return result
                }
            )
        } catch is Overtaken {
            throw CacheError(.conflict, "other writers changed the entry during each attempt")
        }
    }
}
