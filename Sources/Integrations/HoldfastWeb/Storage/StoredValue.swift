// SPDX-License-Identifier: Apache-2.0

#if Hummingbird || Vapor
import HoldfastCache
import HoldfastCore

/// The state of one name of a ``ValueStore`` in its tier.
///
/// It contains the value, if there is one, and the version that makes a later write conditional. The tier stores values
/// in the format of cache entries, so `holdfast cache` shows them.
struct StoredValue: Sendable {
    /// The form of entries with hashed names.
    ///
    /// Earlier versions reject it, so that nobody can present a hashed name to them as a key.
    private static let hashedForm = PackedForm(schema: 1)

    /// The form of a reservation, which no version takes for a value or a removal.
    private static let reservedSchema: UInt32 = 2
    /// Makes a reservation larger than the record of a response without a body.
    private static let padding = String(repeating: ".", count: 200)

    private let slot: ValueStorage.Slot
    private let storage: ValueStorage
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

    var hasTable: Bool { self.slot.row != nil }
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
        self.writtenAfter = SeenVersions(entityTag: envelope.entityTag).plain
    }

    /// Whether the plain name was written or removed after this value was written under the hashed name.
    var isSuperseded: Bool { self.value != nil && self.plainVersion ?? 0 > self.writtenAfter }

    /// Decodes the value, or returns `nil` if there is none or it has another type.
    func value<Object: Codable & Sendable>(as type: Object.Type) -> Object? {
        self.value.flatMap { try? JSONCacheCodec<Object>().decode($0) }
    }

    /// Changes the value if the key has not changed since it was read.
    func apply(_ change: ValueChange) async throws -> ValueEntry.Outcome {
        let envelope = self.envelope(for: change)
        return try await self.storage.counting {
            try await $0.write(envelope, over: self.slot, keptFor: change.keptFor)
        }
    }

    /// Writes an entry without a value, and returns whether the key had not changed since it was read.
    func reserve(for time: Duration) async throws -> Bool {
        var envelope = self.envelope(for: ValueChange(payload: nil, ttl: .zero, keptFor: time))
        envelope.form = PackedForm(schema: Self.reservedSchema)
        envelope.tags = [Self.padding]
        return try await self.storage.counting { try await $0.reserve(self.slot, with: envelope, keptFor: time) }
    }

    /// Returns the row by which a user's transaction replaces the reservation.
    func committedValue(for change: ValueChange) async throws -> CommittedValue {
        CommittedValue(
            self.envelope(for: change).encoded(for: self.key, in: self.storage.namespace),
            for: self.key,
            in: self.storage.namespace,
            retention: change.keptFor,
            database: self.hasTable ? try await self.storage.table()?.database : nil
        )
    }

    /// Reads the value that the table has now.
    func readRow<Object: Codable & Sendable>(as type: Object.Type) async throws -> Object? {
        guard let table = try await self.storage.table() else { return nil }
        let row = try await self.storage.counting { try await $0.readRows([self.key], in: table)[0] }
        guard let envelope = row.envelope, !envelope.isNotFound else { return nil }
        return try JSONCacheCodec<Object>().decode(envelope.payload)
    }

    private func envelope(for change: ValueChange) -> Envelope {
        var envelope = Envelope(codec: 1)
        envelope.generation = self.slot.generation
        envelope.freshFor = change.ttl?.nanoseconds ?? .max
        envelope.revalidateFor = envelope.freshFor
        envelope.keptFor = envelope.freshFor
        envelope.payload = (change.payload ?? [])[...]
        envelope.isNotFound = change.payload == nil
        envelope.entityTag = SeenVersions(plain: self.plainVersion ?? 0, ancestors: self.slot.ancestors).entityTag
        if self.plainVersion != nil {
            envelope.form = Self.hashedForm
            envelope.form?.decodedSize = envelope.payload.count
        }
        return envelope
    }
}
#endif
