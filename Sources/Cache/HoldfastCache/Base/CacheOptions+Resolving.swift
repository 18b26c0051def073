// SPDX-License-Identifier: Apache-2.0

import HoldfastCore

// The options of an entry: those of its cache, then what its call assigns, and then what its loader assigns.
extension CacheOptions {
    /// The name of an option.
    enum Name: UInt16 {
        case consistency, timeToLive, memoryTimeToLive, jitter, idleTimeToLive, negativeTimeToLive
        case staleWhileRevalidate, staleIfError, errorBackoff, softTimeout, hardTimeout, refreshAhead
        case abandonment, coordination, lockOutage, tags
    }

    /// Tells an option that was assigned its default value from one that nobody has mentioned.
    ///
    /// All values are equal, because options with the same values are.
    struct Assignments: Sendable, Hashable {
        fileprivate var ever: UInt16 = 0
        /// Those since a cache has taken the options as its own.
        fileprivate var byCall: UInt16 = 0

        mutating func insert(_ name: Name) {
            self.ever |= 1 << name.rawValue
            self.byCall |= 1 << name.rawValue
        }

        func contains(_ name: Name) -> Bool { self.ever & 1 << name.rawValue != 0 }
        func isByCall(_ name: Name) -> Bool { self.byCall & 1 << name.rawValue != 0 }

        static func == (one: Self, other: Self) -> Bool { true }
        func hash(into hasher: inout Hasher) {}
    }

    /// The same options as those of a cache, of which no call has chosen any.
    var ofCache: CacheOptions { self.with { $0.assigned.byCall = 0 } }

    /// The level that a call asks for; `nil` for that of its cache.
    @usableFromInline
    var assignedConsistency: Consistency? { self.assigned.contains(.consistency) ? self.consistency : nil }

    /// How long the absence of a value is fresh; `nil` for no limit.
    var timeToLiveOfAbsence: Duration? {
        guard let own = self.negativeTimeToLive else { return self.timeToLive }
        return self.assigned.contains(.negativeTimeToLive) ? own : min(own, self.timeToLive ?? own)
    }

    /// Whether a call or a loader has chosen how long a value, or its absence, is fresh.
    func choosesLifetime(isNegative: Bool) -> Bool {
        self.assigned.isByCall(.timeToLive) || isNegative && self.assigned.isByCall(.negativeTimeToLive)
    }

    /// Returns these options after the changes of a call or a loader: what that has assigned, and its further tags.
    func overridden(by changes: CacheOptions) -> CacheOptions {
        var options = self
        func take<Value: Equatable>(_ name: Name, at path: WritableKeyPath<CacheOptions, Value>) {
            guard changes.assigned.contains(name) else { return }
            // `cache.options.with { … }` repeats what the cache has assigned.
            guard changes.assigned.isByCall(name) || changes[keyPath: path] != self[keyPath: path] else { return }
            options[keyPath: path] = changes[keyPath: path]
        }
        take(.consistency, at: \.consistency)
        take(.timeToLive, at: \.timeToLive)
        if options.timeToLive == nil { options.dropStaleTimes() }
        take(.memoryTimeToLive, at: \.memoryTimeToLive)
        take(.jitter, at: \.jitter)
        take(.idleTimeToLive, at: \.idleTimeToLive)
        take(.negativeTimeToLive, at: \.negativeTimeToLive)
        take(.staleWhileRevalidate, at: \.staleWhileRevalidate)
        take(.staleIfError, at: \.staleIfError)
        take(.errorBackoff, at: \.errorBackoff)
        take(.hardTimeout, at: \.hardTimeout)
        if let soft = options.softTimeout, soft > options.hardTimeout { options.softTimeout = options.hardTimeout }
        take(.softTimeout, at: \.softTimeout)
        take(.refreshAhead, at: \.refreshAhead)
        take(.abandonment, at: \.abandonment)
        take(.coordination, at: \.coordination)
        take(.lockOutage, at: \.lockOutage)
        options.tags.formUnion(changes.tags)
        return options
    }
}
