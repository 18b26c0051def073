// SPDX-License-Identifier: Apache-2.0

#if Hummingbird
import HoldfastCache
import HoldfastCore

/// The state of one name of a ``HoldfastPersistDriver`` in its tier.
///
/// It contains the value, if there is one, and the version that makes a later write conditional. The tier stores values
/// in the format of cache entries, so `holdfast cache` shows them.
struct StoredValue: Sendable {
    /// The form of entries with hashed names.
    ///
    /// Earlier versions reject it, so that nobody can present a hashed name to them as a key.
    private static let hashedForm = PackedForm(schema: 1)

    let key: String
    let namespace: String
    /// The value as JSON, or `nil` if there is no valid value.
    private(set) var value: ArraySlice<UInt8>?
    /// The remaining time to live of the value, or `nil` if it has no expiration time.
    private(set) var timeToLive: Duration?
    /// Whether the value was removed or taken, and the tier still remembers that.
    private(set) var isRemoved = false
    /// Whether the tier still has a value from before all values were removed.
    private(set) var isInvalidated = false
    /// The version that the plain name had when the value with the hashed name was written.
    private var writtenAfter: UInt64 = 0
    /// The current version of the plain name, or `nil` if this is the plain name.
    private let plainVersion: UInt64?
    /// The version of the key, which a key without a value has too.
    let version: UInt64
    /// The invalidation generation of the tier.
    let generation: UInt64
    /// The time at which the read began.
    let askedAt: ContinuousClock.Instant

    /// Decodes an entry of a tier.
    ///
    /// Bytes that are not a cache entry count as no value.
    ///
    /// - Parameters:
    ///   - reading: The result of reading the hashed name, and then the plain name if the key has one.
    ///   - index: The index of the name.
    ///   - names: The names.
    ///   - namespace: The namespace.
    ///   - askedAt: The time at which the read began.
    init(
        _ reading: TierReading,
        at index: Int,
        of names: [String],
        in namespace: String,
        askedAt: ContinuousClock.Instant
    ) {
        let entry = reading.entries.dropFirst(index).first ?? .absent
        (self.key, self.namespace) = (names[index], namespace)
        (self.version, self.generation, self.askedAt) = (entry.version, reading.marks.current, askedAt)
        self.plainVersion = index == 0 ? reading.entries.dropFirst().first?.version ?? 0 : nil
        guard let payload = entry.payload else {
            self.isRemoved = entry.version > 0
            return
        }
        guard let envelope = try? Envelope(payload, for: self.key, in: namespace, limit: CacheLimits.largestValue),
            envelope.form?.schema == (index == 0 ? Self.hashedForm.schema : nil)
        else { return }
        self.isRemoved = envelope.isNotFound
        guard !envelope.isNotFound, entry.age.nanoseconds < envelope.freshFor else { return }
        self.isInvalidated = !names.allSatisfy { reading.marks.admits($0, since: envelope.generation) }
        guard !self.isInvalidated else { return }
        self.value = envelope.payload
        self.timeToLive = envelope.freshFor == .max ? nil : .nanoseconds(envelope.freshFor) - entry.age
        self.writtenAfter = envelope.entityTag.flatMap { UInt64($0) } ?? 0
    }

    /// Whether the plain name was written or removed after this value was written under the hashed name.
    var isSuperseded: Bool { self.value != nil && self.plainVersion ?? 0 > self.writtenAfter }

    /// Decodes the value, or returns `nil` if there is none or it has another type.
    func value<Object: Codable & Sendable>(as type: Object.Type) -> Object? {
        self.value.flatMap { try? JSONCacheCodec<Object>().decode($0) }
    }

    /// Returns a write that replaces the value if the key has not changed since it was read.
    ///
    /// - Parameters:
    ///   - payload: The new value as JSON, or `nil` to remove the value.
    ///   - ttl: The time to live of the new value, or `nil` for no expiration time.
    ///   - keptFor: The time for which the tier keeps the entry.
    /// - Returns: The write.
    func replacement(_ payload: [UInt8]?, ttl: Duration?, keptFor: Duration) -> TierWrite {
        var envelope = Envelope(codec: 1)
        let nanoseconds = ttl?.nanoseconds ?? .max
        envelope.generation = self.generation
        (envelope.freshFor, envelope.revalidateFor, envelope.keptFor) = (nanoseconds, nanoseconds, nanoseconds)
        (envelope.payload, envelope.isNotFound) = ((payload ?? [])[...], payload == nil)
        if let plainVersion = self.plainVersion {
            (envelope.form, envelope.entityTag) = (Self.hashedForm, String(plainVersion))
            envelope.form?.decodedSize = envelope.payload.count
        }
        return TierWrite(
            key: self.key,
            payload: envelope.encoded(for: self.key, in: self.namespace),
            timeToLive: keptFor,
            condition: .version(self.version)
        )
    }
}
#endif
