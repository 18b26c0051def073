// SPDX-License-Identifier: Apache-2.0

import HoldfastCore

// The options of an entry that is made from another one.
extension CacheOptions {
    /// Sets the lifetime of another entry, which includes its jitter.
    mutating func take(_ durations: LifetimeDurations) {
        let assigned = self.assigned
        // Readers may still shorten a lifetime that was the cache's.
        defer { if !durations.isChosen { self.assigned = assigned } }
        guard durations.fresh != .max else {
            self.timeToLive = nil
            return self.dropStaleTimes()
        }
        self.timeToLive = .nanoseconds(durations.fresh)
        self.staleWhileRevalidate = .nanoseconds(durations.revalidates)
        self.staleIfError = .nanoseconds(durations.keeps)
    }

    /// Returns the options of an entry that is computed from another one, which keeps what the call does not mention.
    ///
    /// - Parameters:
    ///   - tags: The tags of the other entry.
    ///   - durations: Its lifetime; `nil` if that was the cache's, or is not to be kept.
    /// - Returns: The options.
    func keeping(tags: [String], durations: LifetimeDurations?) -> CacheOptions {
        var options = self
        options.tags = self.tags.union(tags).withinLimit
        guard let durations, !self.choosesLifetime(isNegative: false) else { return options }
        options.take(durations)
        options.jitter = 0
        guard options.timeToLive != nil else { return options }
        if self.assigned.isByCall(.staleWhileRevalidate) { options.staleWhileRevalidate = self.staleWhileRevalidate }
        if self.assigned.isByCall(.staleIfError) { options.staleIfError = self.staleIfError }
        return options
    }
}
