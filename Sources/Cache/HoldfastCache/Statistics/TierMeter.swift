// SPDX-License-Identifier: Apache-2.0

import Synchronization

/// A step of a load besides its loader.
public enum CacheStep: String, Sendable, Hashable, CaseIterable {
    /// A read of the shared tier.
    case tierRead
    /// A write, removal or invalidation in the shared tier.
    case tierWrite
    /// A wait for the lock of a load.
    case lockWait
}

/// Measures the steps of loads and changes of a shared cache, and counts what it could not use.
final class LayerMeter: Sendable {
    /// The measured durations.
    struct Times: Sendable {
        var tierReads = LatencyHistogram()
        var tierWrites = LatencyHistogram()
        var lockWaits = LatencyHistogram()
        var claims = Duration.zero
        /// How many values each key has decrypted.
        var encryptedReads: [UInt32: UInt64] = [:]
        var rejections: [ValueRejection: UInt64] = [:]
    }

    private let cache: String
    private let clock: CacheClock
    private let observer: (any CacheObserver)?
    private let measured = Mutex(Times())

    init(cache: String, clock: CacheClock, observer: (any CacheObserver)?) {
        self.cache = cache
        self.clock = clock
        self.observer = observer
    }

    /// The durations since the cache was created.
    var times: Times { self.measured.withLock { $0 } }

    /// Measures a step, also if it fails.
    func measure<Result: Sendable>(_ step: CacheStep, body: () async throws -> Result) async rethrows -> Result {
        let start = self.clock.now
        defer { self.record(step, since: start) }
        return try await body()
    }

    /// Counts a value that a key has decrypted.
    func countRead(encryptedBy keyID: UInt32) {
        self.measured.withLock { $0.encryptedReads[keyID, default: 0] &+= 1 }
    }

    /// Counts and reports a stored value that is not used.
    func reject(_ rejection: EntryRejection, group: String?) {
        self.measured.withLock { $0.rejections[rejection.reason, default: 0] &+= 1 }
        self.observer?.observe(
            RejectedValue(cache: self.cache, group: group, reason: rejection.reason, detail: rejection.detail)
        )
    }

    /// Records an attempt to claim keys that ends now.
    func recordClaim(since start: Int64) {
        let duration = Duration.nanoseconds(self.clock.now - start)
        self.measured.withLock { $0.claims += duration }
    }

    /// Records a step that ends now.
    func record(_ step: CacheStep, since start: Int64) {
        let duration = Duration.nanoseconds(self.clock.now - start)
        self.measured.withLock { times in
            switch step {
            case .tierRead: times.tierReads.record(duration)
            case .tierWrite: times.tierWrites.record(duration)
            case .lockWait: times.lockWaits.record(duration)
            }
        }
        self.observer?.observe(.timed(cache: self.cache, step: step, duration: duration))
    }
}
