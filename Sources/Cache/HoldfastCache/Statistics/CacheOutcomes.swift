// SPDX-License-Identifier: Apache-2.0

package import Holdfast

extension CallMonitor {
    /// Creates the monitor of a cache, or that of a cache service for its persist drivers.
    convenience init(clock: CacheClock) {
        self.init(now: { clock.now }, classify: Self.outcomeInCache(of:))
    }

    @Sendable private static func outcomeInCache(of error: any Error) -> CallOutcome {
        switch error {
        case is NotFound, is FunctionFingerprint.Conflict: .neutral
        case let error as CacheError where error.code == .notRunning: .neutral
        default: .failed(ErrorLabel.of(error), isOutage: (error as? CacheError)?.isTierOutage == true)
        }
    }
}

extension CacheService {
    /// Makes a call of a persist driver, and counts it.
    package func countingStorage<Result>(_ call: () async throws -> Result) async rethrows -> Result {
        try await self.storageCalls.counting(.storage, call: call)
    }

    /// The calls of persist drivers, if some are open or have failed lately.
    package var recentStorageCalls: [String: RecentCalls] { self.storageCalls.recent }
}
