// SPDX-License-Identifier: Apache-2.0

import HoldfastCore
import HoldfastSystem

/// When an entry expires, and how long it may be served after that.
@usableFromInline
package struct Lifetime: Sendable, Hashable {
    /// Until when it is fresh.
    package var freshUntil: Int64 = .max
    /// Until when it is served while it is loaded again in the background.
    var revalidateUntil: Int64 = .max
    /// Until when it is in memory.
    var keptUntil: Int64 = .max
    /// From when on a read refreshes it in the background.
    ///
    /// For an entry that was expired explicitly: the negative of its original time to live.
    var refreshAt: Int64 = .max
    /// For probabilistic refresh: beta times the duration of the load in nanoseconds; 0 otherwise.
    var spread: Double = 0
    /// How long after a read it stays in memory; `Int64.max` for no limit.
    var idle: Int64 = .max
    /// No load begins before this time, because the last one failed.
    var retryAt: Int64 = 0

    /// Whether another process has stored a newer value in the tier.
    var isOutdated = false

    /// The largest random number of a probabilistic refresh that matters; higher ones occur once in 10⁹ reads.
    private static let longestDraw = 20.7

    /// Creates the lifetime of an entry that never expires.
    @usableFromInline
    package init() {}

    /// Creates the lifetime of an entry that is stored now.
    ///
    /// - Parameters:
    ///   - rule: The times.
    ///   - isNegative: Whether the key has no value.
    ///   - now: The current time.
    ///   - loadTime: The duration of the load in nanoseconds; 0 without one.
    ///   - generator: The source of jitter.
    package init(
        _ rule: LifetimeRule,
        isNegative: Bool,
        now: Int64,
        loadTime: Int64,
        using generator: inout some RandomNumberGenerator
    ) {
        self.idle = rule.idle
        guard let ttl = isNegative ? rule.negativeTTL : rule.ttl else { return }
        // Jitter only shortens the time to live, which may be that of an access token.
        let cut = rule.jitter > 0 ? Double.random(in: 0...rule.jitter, using: &generator) : 0
        let length = ttl - Int64(Double(ttl) * cut)
        self.freshUntil = now.after(nanoseconds: length)
        guard rule.ttl != nil, !isNegative else {
            (self.revalidateUntil, self.keptUntil) = (self.freshUntil, self.freshUntil)
            return
        }
        self.revalidateUntil = self.freshUntil.after(nanoseconds: rule.revalidates)
        self.keptUntil = self.freshUntil.after(nanoseconds: rule.keeps)
        switch rule.refreshAhead {
        case .never: break
        case .after(let fraction):
            self.refreshAt = now.after(nanoseconds: Int64(min(Double(length) * fraction, 9.2e18)))
        case .probabilistic(let beta): self.refreshProbably(beta: beta, loadTime: loadTime, now: now)
        }
    }

    /// Creates the lifetime of an entry that is stored now, from options.
    package init(
        _ options: CacheOptions,
        isNegative: Bool,
        now: Int64,
        loadTime: Int64,
        using generator: inout some RandomNumberGenerator
    ) {
        self.init(LifetimeRule(options), isNegative: isNegative, now: now, loadTime: loadTime, using: &generator)
    }

    /// Creates the lifetime of an entry that is stored now, with jitter from the system.
    package init(_ options: CacheOptions, isNegative: Bool, now: Int64, loadTime: Int64 = 0) {
        var generator = SystemRandomNumberGenerator()
        self.init(options, isNegative: isNegative, now: now, loadTime: loadTime, using: &generator)
    }

    /// Makes reads refresh the entry with a probability that grows towards its expiry.
    mutating func refreshProbably(beta: Double, loadTime: Int64, now: Int64) {
        self.spread = beta * Double(loadTime)
        // Earlier reads cannot cause a refresh.
        self.refreshAt = max(now, self.freshUntil - Int64(min(self.spread * Self.longestDraw, 4e18)))
    }

    /// Ends the time to live.
    ///
    /// Stale times count from now on.
    ///
    /// - Parameters:
    ///   - now: The current time.
    ///   - start: When the entry was stored.
    mutating func expire(at now: Int64, from start: Int64) {
        self.retryAt = 0
        guard self.freshUntil > now else { return }
        let (revalidates, keeps) = (self.revalidateUntil - self.freshUntil, self.keptUntil - self.freshUntil)
        self.refreshAt = -self.durations(from: start).fresh
        self.freshUntil = now
        self.revalidateUntil = now.after(nanoseconds: revalidates)
        self.keptUntil = now.after(nanoseconds: keeps)
    }

    /// Makes the next read look for a newer value in the tier.
    ///
    /// The expiry stays the same, because the newer value may be readable only by another version of the program.
    mutating func setOutdated() { (self.retryAt, self.isOutdated) = (0, true) }

    /// The lifetime that the entry was given, also if it was expired explicitly.
    func durations(from start: Int64) -> LifetimeDurations {
        let fresh = self.refreshAt < 0 ? -self.refreshAt : self.freshUntil == .max ? .max : self.freshUntil - start
        return LifetimeDurations(
            fresh: fresh,
            revalidates: self.revalidateUntil - self.freshUntil,
            keeps: self.keptUntil - self.freshUntil
        )
    }

    /// Until when a fast read may return the value.
    @usableFromInline
    var fastReadUntil: Int64 {
        self.isOutdated ? 0 : self.idle == .max ? min(self.freshUntil, self.refreshAt) : 0
    }

    /// Whether the entry never expires.
    var isEndless: Bool { self.fastReadUntil == .max && self.keptUntil == .max }

    /// When the entry is removed from memory.
    @usableFromInline
    func deadline(readAt: Int64) -> Int64 {
        self.idle == .max ? self.keptUntil : min(self.keptUntil, readAt.after(nanoseconds: self.idle))
    }

    /// Whether a read refreshes the entry before it expires.
    ///
    /// For a probabilistic refresh this is the test of XFetch: `now - beta * loadTime * ln(random) >= freshUntil`.
    package func wantsRefresh(at now: Int64, using generator: inout some RandomNumberGenerator) -> Bool {
        guard now >= self.refreshAt, now >= self.retryAt else { return false }
        guard self.spread > 0 else { return true }
        let draw = -log(Double.random(in: Double.leastNonzeroMagnitude..<1, using: &generator))
        return Double(self.freshUntil - now) <= self.spread * draw
    }
}

/// The times of ``CacheOptions`` in nanoseconds, converted once for many entries.
@usableFromInline
package struct LifetimeRule: Sendable {
    /// The time to live without jitter; `nil` for no limit.
    let ttl: Int64?
    /// The time to live of the fact that a key has no value.
    let negativeTTL: Int64?
    /// How long after a read an entry stays in memory; `Int64.max` for no limit.
    let idle: Int64
    let jitter: Double
    let revalidates: Int64
    let keeps: Int64
    let refreshAhead: CacheOptions.RefreshAhead
    /// Whether values never expire.
    @usableFromInline
    let isEndless: Bool

    /// Whether the absence of a value is not cached.
    @usableFromInline
    var skipsNegativeEntries: Bool { self.negativeTTL == 0 }

    /// Converts options.
    @usableFromInline
    package init(_ options: CacheOptions) {
        self.ttl = options.timeToLive?.nanoseconds
        self.negativeTTL = options.timeToLiveOfAbsence?.nanoseconds
        self.idle = options.idleTimeToLive?.nanoseconds ?? .max
        self.jitter = options.jitter
        self.revalidates = options.staleWhileRevalidate.nanoseconds
        self.keeps = max(options.staleWhileRevalidate, options.staleIfError).nanoseconds
        self.refreshAhead = options.refreshAhead
        self.isEndless = self.ttl == nil && self.idle == .max
    }
}

/// The lifetime that an entry was given, in nanoseconds; `Int64.max` for no end.
struct LifetimeDurations: Sendable, Hashable {
    /// How long the entry is fresh.
    let fresh: Int64
    /// How long after that it is served while it is loaded in the background.
    let revalidates: Int64
    /// How long after that it is served when a load fails.
    let keeps: Int64
    /// Whether a call or a loader may have chosen it.
    var isChosen = true
}
