// SPDX-License-Identifier: Apache-2.0

#if Hummingbird || Vapor
import HoldfastCache
import HoldfastCore

/// The state of one name of a ``ValueStore`` in its table or tier.
///
/// It contains the value, if there is one, and the version that makes a later write conditional. Values have the
/// format of cache entries, so `holdfast cache` shows those in a tier.
struct StoredValue: Sendable {
    /// The form of entries with hashed names.
    private static let hashedForm = PackedForm(schema: 1)

    private(set) var slot: ValueStorage.Slot
    let storage: ValueStorage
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
    /// The time at which the read began.
    let askedAt: ContinuousClock.Instant

    var key: String { self.slot.name }
    /// The version of the key, which a key without a value has too.
    var version: UInt64 { self.slot.entry.version }

    var hasTable: Bool { self.slot.rowVersion != nil }
    /// The change that removes the value.
    var removal: ValueChange { ValueChange(payload: nil, ttl: .zero, keptFor: self.slot.entry.removalTTL) }

    /// Decodes one of the slots of a key: that of its hashed name, and then that of its plain name if it has one.
    init(_ slots: [ValueStorage.Slot], at index: Int, in storage: ValueStorage, askedAt: ContinuousClock.Instant) {
        self.slot = slots[index]
        self.storage = storage
        self.askedAt = askedAt
        self.plainVersion = index == 0 ? slots.dropFirst().first?.entry.version ?? 0 : nil
        let entry = self.slot.entry.stored
        self.isRemoved = entry.payload == nil && entry.version > 0
        guard let envelope = self.slot.entry.envelope,
            envelope.form?.schema == (index == 0 ? Self.hashedForm.schema : nil)
        else { return }
        self.isRemoved = envelope.isNotFound
        guard !envelope.isNotFound, entry.age.nanoseconds < envelope.freshFor else { return }
        self.isInvalidated = self.slot.isInvalidated
        guard !self.isInvalidated else { return }
        self.value = envelope.payload
        self.timeToLive = envelope.freshFor == .max ? nil : .nanoseconds(envelope.freshFor) - entry.age
        self.writtenAfter = self.slot.entry.versionOfPlainName
    }

    /// Decodes the value, or returns `nil` if there is none or it has another type.
    func value<Object: Codable & Sendable>(as type: Object.Type) -> Object? {
        self.value.flatMap { try? JSONCacheCodec<Object>().decode($0) }
    }

    /// Decodes the value, and throws if the name has bytes that are no value of the type.
    func requireValue<Object: Codable & Sendable>(as type: Object.Type) throws(CacheError) -> Object? {
        if let object = self.value(as: type) { return object }
        let entry = self.slot.entry
        let isDamaged = entry.stored.payload != nil && entry.envelope == nil
        guard isDamaged || self.value != nil else { return nil }
        throw CacheError(.undecodable, "a stored value is damaged, or has another type")
    }

    /// Changes the value, and returns whether the key had not changed since it was read.
    func apply(_ change: ValueChange) async throws -> Bool { try await self.write(change) != nil }

    /// Changes the value, and returns a name for the next change of its row; `nil` if the key has changed since it was read.
    func applying(_ change: ValueChange) async throws -> StoredValue? {
        guard let version = try await self.write(change) else { return nil }
        var next = self
        next.slot.rowVersion = self.hasTable ? version : nil
        next.slot.earlierVersion = nil
        return next
    }

    private func write(_ change: ValueChange) async throws -> UInt64? {
        let envelope = self.envelope(for: change)
        return try await self.storage.counting {
            try await $0.write(envelope, over: self.slot, keptFor: change.keptFor)
        }
    }

    func envelope(for change: ValueChange) -> Envelope {
        var envelope = Envelope(codec: 1)
        envelope.generation = self.slot.generation
        envelope.freshFor = change.ttl?.nanoseconds ?? .max
        envelope.revalidateFor = envelope.freshFor
        envelope.keptFor = envelope.freshFor
        envelope.payload = (change.payload ?? [])[...]
        envelope.isNotFound = change.payload == nil
        // A process of 0.7 takes the value for replaced if the plain name has a higher version than this one.
        let plainVersion = max(self.plainVersion ?? 0, self.writtenAfter)
        envelope.entityTag = ValueEntry.entityTag(versionOfPlainName: plainVersion, isForTable: self.hasTable)
        if self.plainVersion != nil {
            envelope.form = Self.hashedForm
            envelope.form?.decodedSize = envelope.payload.count
        }
        return envelope
    }
}
#endif
