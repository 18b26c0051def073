// SPDX-License-Identifier: Apache-2.0

import HoldfastCore

// Whose lifetime an entry of a tier has: that of its cache, one that was chosen for it, or that of a queued change.
extension EntryMetadata {
    /// How long the entry of a queued change outlasts a process that never writes it.
    private static var longestQueueTime: Int64 { Duration.seconds(24 * 60 * 60).nanoseconds }

    /// Creates the metadata of an entry that a call stores now.
    init(_ options: CacheOptions, isNegative: Bool) {
        self.init(Lifetime(options, isNegative: isNegative, now: 0), now: 0, tags: options.tags)
        if options.choosesLifetime(isNegative: isNegative) { self.lifetime = .chosen }
    }

    /// Reads the metadata of an entry, which is not fresh for longer than the reader's cache allows unless it was chosen.
    init(_ envelope: Envelope, isNegative: Bool, in options: CacheOptions) {
        self.init(envelope)
        // Version 0.7 does not say whose lifetime it is. Where the cache assigns none, any that ends was chosen.
        let mayBeOfCache =
            self.freshFor == .max || options.assigned.contains(.timeToLive)
            || isNegative && options.assigned.contains(.negativeTimeToLive)
        if envelope.provenance == nil, mayBeOfCache { self.lifetime = .ofCache }
        guard self.lifetime == .ofCache,
            let limit = (isNegative ? options.timeToLiveOfAbsence : options.timeToLive)?.nanoseconds,
            limit < self.freshFor
        else { return }
        self.setFreshness(to: limit)
    }

    /// The metadata of a change that waits in a journal; a load in its place would get the older value of the source.
    var whileQueued: EntryMetadata {
        guard self.lifetime == .ofCache, self.freshFor < Self.longestQueueTime else { return self }
        var metadata = self
        metadata.setFreshness(to: Self.longestQueueTime)
        metadata.lifetime = .queued
        return metadata
    }

    /// Returns the metadata once the source has the change, when the lifetime of the cache begins.
    func afterQueue(in options: CacheOptions, isNegative: Bool) -> EntryMetadata {
        guard self.lifetime == .queued else { return self }
        var metadata = EntryMetadata(options, isNegative: isNegative)
        metadata.tags = self.tags
        return metadata
    }

    /// Moves the end of the freshness, and the stale times with it.
    private mutating func setFreshness(to length: Int64) {
        self.revalidateFor = length.after(nanoseconds: max(0, self.revalidateFor - self.freshFor))
        self.keptFor = length.after(nanoseconds: self.keptFor - self.freshFor)
        self.freshFor = length
    }
}
