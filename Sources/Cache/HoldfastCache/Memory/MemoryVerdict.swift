// SPDX-License-Identifier: Apache-2.0

/// How an entry in memory may be used.
@usableFromInline
enum MemoryFreshness: Sendable, Hashable {
    /// Serve it.
    case fresh
    /// Serve it, and refresh it in the background before it expires.
    case refreshing
    /// Serve it, and load it again in the background, because it has expired.
    case revalidating
    /// Load it; serve it if the load fails.
    case stale
    /// Serve it, because the last load failed a moment ago.
    case backingOff
    /// Check with the shared tier whether it is still valid.
    case needsRevalidation
}

extension MemoryRecord {
    /// What has ended the entry, which is valid up to an invalidation generation; `nil` if it may still be used.
    func end(since generation: UInt64, at now: Int64) -> KeyHistory.Event? {
        if let (tag, time) = self.tags?.invalidated(after: generation) { return .init(.tag, at: time, detail: tag) }
        let deadline = self.lifetime.deadline(readAt: self.readAt)
        return now < deadline ? nil : .init(.expired, at: deadline)
    }

    /// Whether the entry has not ended and is within its time to live, whatever other processes have done.
    func isFresh(since generation: UInt64, at now: Int64) -> Bool {
        now < self.lifetime.freshUntil && self.end(since: generation, at: now) == nil
    }

    /// How an entry may be used that has not ended.
    func freshness(at now: Int64, using generator: inout some RandomNumberGenerator) -> MemoryFreshness {
        let lifetime = self.lifetime
        if lifetime.isOutdated, now < lifetime.freshUntil {
            if now < lifetime.retryAt { return .backingOff }
            return lifetime.revalidateUntil > lifetime.freshUntil ? .revalidating : .needsRevalidation
        }
        if now < lifetime.freshUntil {
            return lifetime.wantsRefresh(at: now, using: &generator) ? .refreshing : .fresh
        }
        if now < lifetime.retryAt { return .backingOff }
        return now < lifetime.revalidateUntil ? .revalidating : .stale
    }
}
