// SPDX-License-Identifier: Apache-2.0

import HoldfastCore

/// A decoded entry of a tier.
struct TierValue: Sendable {
    let content: BoxedContent
    /// What the codec has read, which can have properties that this program does not know; `nil` without a value.
    let encoded: ArraySlice<UInt8>?
    private(set) var metadata: EntryMetadata
    /// The age in nanoseconds.
    var age: Int64
    let keyState: KeyState
    /// The invalidation generation up to which the entry is valid.
    let generation: UInt64
    /// Whether it was invalidated since; only a read with an ``TierReadPurpose/oldestUsableGeneration`` finds such entries.
    var isInvalidated = false

    /// How the entry may be used.
    var freshness: EntryFreshness { EntryFreshness(self.metadata, age: self.age) }

    /// The lifetime that a call or a loader has chosen for a value; `nil` for any other, and if a hold-off has shortened it.
    var chosenDurations: LifetimeDurations? {
        guard !self.content.isNegative, self.metadata.holdOff == 0, self.metadata.lifetime == .chosen else {
            return nil
        }
        return self.metadata.durations
    }

    /// Returns the entry as it is directly after it was written again.
    func rewritten(with metadata: EntryMetadata) -> TierValue {
        var value = self
        value.metadata = metadata
        value.age = 0
        return value
    }
}

/// The state of a key when it was read: the condition of a later write, and the generation of its value.
struct KeyState: Sendable, Hashable {
    var version: UInt64
    let generation: UInt64
    /// Whether values of this generation or a higher one are newer than all invalidations from before the read.
    var coversEarlierInvalidations = false
    /// Until when a change of the source may still commit (``HoldOff``); `nil` if none was under way.
    var holdOffEnd: Int64?

    /// No entry.
    static let empty = KeyState(version: 0, generation: 0)
}

/// The metadata of a shared entry.
///
/// Times are nanoseconds since it was written.
package struct EntryMetadata: Sendable, Hashable {
    package var freshFor: Int64
    package var revalidateFor: Int64
    package var keptFor: Int64
    var loadTime: Int64
    var entityTag: String?
    /// Sorted.
    var tags: [String]
    /// See ``HoldOff``; 0 without one.
    var holdOff: Int64 = 0
    /// Who has set the times.
    package var lifetime = Envelope.Provenance.Lifetime.ofCache

    /// Creates the metadata of an entry that is stored now.
    package init(
        _ lifetime: Lifetime,
        now: Int64,
        loadTime: Int64 = 0,
        entityTag: String? = nil,
        tags: Set<String> = []
    ) {
        func length(_ end: Int64) -> Int64 { end == .max ? .max : max(0, end - now) }
        self.freshFor = length(lifetime.freshUntil)
        self.revalidateFor = length(lifetime.revalidateUntil)
        self.keptFor = length(lifetime.keptUntil)
        self.loadTime = max(0, loadTime)
        self.entityTag = entityTag
        // Sorted by bytes, so that equal sets have one order.
        self.tags = tags.map(UnicodeNormalization.nfc).sorted {
            $0.utf8.lexicographicallyPrecedes($1.utf8)
        }
    }

    /// Reads the metadata of an encoded entry.
    package init(_ envelope: Envelope) {
        self.freshFor = envelope.freshFor
        self.revalidateFor = envelope.revalidateFor
        self.keptFor = envelope.keptFor
        self.loadTime = envelope.loadTime
        self.entityTag = envelope.entityTag
        self.tags = envelope.tags
        self.holdOff = envelope.holdOff
        self.lifetime = envelope.provenance?.lifetime ?? .chosen
    }

    /// The lifetime that the entry was given; `nil` if it was expired explicitly.
    var durations: LifetimeDurations? {
        guard self.freshFor > 0 else { return nil }
        return LifetimeDurations(
            fresh: self.freshFor,
            revalidates: self.revalidateFor - self.freshFor,
            keeps: self.keptFor - self.freshFor,
            isChosen: self.lifetime == .chosen
        )
    }

    /// The metadata of a copy of the entry that is written at an age, in nanoseconds, and ends when the entry does.
    func remaining(at age: Int64) -> EntryMetadata {
        func rest(_ length: Int64) -> Int64 { length == .max ? .max : max(0, length - age) }
        var metadata = self
        (metadata.freshFor, metadata.revalidateFor, metadata.keptFor) = (
            rest(self.freshFor), rest(self.revalidateFor), rest(self.keptFor)
        )
        metadata.holdOff = rest(self.holdOff)
        return metadata
    }

    /// The metadata of the entry after it is expired explicitly.
    ///
    /// Stale times count from now on.
    ///
    /// - Parameter age: The age of the entry in nanoseconds.
    /// - Returns: The metadata; `nil` when no stale value is allowed.
    package func expired(at age: Int64) -> EntryMetadata? {
        let end = min(age, self.freshFor)
        var metadata = self
        metadata.freshFor = 0
        metadata.holdOff = max(0, self.holdOff - age)
        // The time since the expiry counts for a value that is stale already.
        let over = age - end
        metadata.revalidateFor = self.freshFor == .max ? 0 : max(0, self.revalidateFor - self.freshFor - over)
        metadata.keptFor = self.freshFor == .max ? 0 : max(0, self.keptFor - self.freshFor - over)
        return metadata.keptFor > 0 ? metadata : nil
    }

    /// Creates an encoded entry without a payload.
    package func envelope(codec: UInt8, shape: UInt64, generation: UInt64) -> Envelope {
        var envelope = Envelope(codec: codec)
        envelope.generation = generation
        envelope.freshFor = self.freshFor
        envelope.revalidateFor = self.revalidateFor
        envelope.keptFor = self.keptFor
        envelope.loadTime = self.loadTime
        envelope.entityTag = self.entityTag
        envelope.tags = self.tags
        envelope.holdOff = self.holdOff
        envelope.provenance = Envelope.Provenance(shape: shape, lifetime: self.lifetime)
        return envelope
    }
}

extension Lifetime {
    /// The same lifetime, ended after a limit such as ``CacheOptions/memoryTimeToLive``.
    func limited(to limit: Duration?, from now: Int64) -> Lifetime {
        guard let end = limit.map({ now.after($0) }) else { return self }
        var lifetime = self
        lifetime.freshUntil = min(self.freshUntil, end)
        lifetime.revalidateUntil = min(self.revalidateUntil, end)
        lifetime.keptUntil = min(self.keptUntil, end)
        return lifetime
    }

    /// The remaining lifetime of an entry that another process wrote.
    ///
    /// - Parameters:
    ///   - metadata: The metadata of the entry.
    ///   - age: The age of the entry in nanoseconds.
    ///   - options: The options of this process for refreshes and idle entries.
    ///   - now: The current time.
    init(_ metadata: EntryMetadata, age: Int64, options: CacheOptions, now: Int64) {
        self.init()
        func end(_ length: Int64) -> Int64 { length == .max ? .max : now.after(.nanoseconds(length - age)) }
        if let idle = options.idleTimeToLive { self.idle = idle.nanoseconds }
        self.freshUntil = end(metadata.freshFor)
        self.revalidateUntil = end(metadata.revalidateFor)
        self.keptUntil = end(metadata.keptFor)
        // A refresh during a hold-off would make an entry that ends just as soon.
        guard metadata.freshFor != .max, metadata.holdOff == 0 else { return }
        switch options.refreshAhead {
        case .never: break
        case .after(let fraction): self.refreshAt = end(Int64(Double(metadata.freshFor) * fraction))
        case .probabilistic(let beta): self.refreshProbably(beta: beta, loadTime: metadata.loadTime, now: now)
        }
    }
}

extension TierWrite {
    /// The write of an entry of a cache, which the tier keeps for as long as it may be served.
    package init(
        _ envelope: Envelope,
        for key: String,
        in namespace: String,
        of tier: any CacheTier,
        if condition: Condition
    ) {
        let ttl = min(Duration.nanoseconds(max(envelope.keptFor, envelope.holdOff)), CacheLimits.longestLife)
        self.init(
            key: key,
            payload: envelope.encoded(for: key, in: namespace),
            timeToLive: max(ttl, tier.timeUncertainty, .milliseconds(1)),
            condition: condition
        )
        self.purpose = .change
    }
}

/// How services use a valid entry of a tier.
package enum EntryFreshness: String, Sendable, Hashable {
    /// They serve it.
    case fresh
    /// They serve it, and load the key in the background.
    case revalidating
    /// They serve it when a load fails.
    case stale
    /// They do not use it any more.
    case over

    /// The freshness of an entry whose age is given in nanoseconds.
    package init(_ metadata: EntryMetadata, age: Int64) {
        self =
            switch age {
            case ..<metadata.freshFor: .fresh
            case ..<metadata.revalidateFor: .revalidating
            case ..<metadata.keptFor: .stale
            default: .over
            }
    }
}
