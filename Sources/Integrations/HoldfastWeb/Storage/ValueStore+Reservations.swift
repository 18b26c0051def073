// SPDX-License-Identifier: Apache-2.0

#if Hummingbird || Vapor
import HoldfastCache
import HoldfastCore

/// An entry without a value, which a user's transaction can replace by one.
struct Reservation: Sendable {
    /// The name as it was before the reservation.
    let name: StoredValue
    let version: UInt64

    /// Returns the row by which a user's transaction replaces the reservation.
    func committedValue(for change: ValueChange) async throws -> CommittedValue {
        let storage = self.name.storage
        var value = CommittedValue(
            self.name.envelope(for: change).encoded(for: self.name.key, in: storage.namespace),
            for: self.name.key,
            in: storage.namespace,
            retention: change.keptFor,
            versions: .init(reserved: self.version, committed: DurableRow.version(after: self.version))
        )
        if self.name.hasTable { value.database = try await storage.table()?.database }
        return value
    }

    /// Reads the value that the table has now.
    func readRow<Object: Codable & Sendable>(as type: Object.Type) async throws -> Object? {
        guard let table = try await self.name.storage.table() else { return nil }
        let row = try await self.name.storage.counting { try await $0.readRows([self.name.key], in: table)[0] }
        guard let envelope = row.entry.envelope, !envelope.isNotFound else { return nil }
        return try JSONCacheCodec<Object>().decode(envelope.payload)
    }
}

/// What idempotency keys need beyond a ``ResponseStorage``.
extension ValueStore {
    /// What some keys have.
    enum Finding<Object> {
        /// A value of the key at an index.
        case value(Object, index: Int)
        /// No value; the reservation of the first key, if one was asked for.
        case vacancy(Reservation?)
    }

    /// Reads keys together, and returns the first value; if there is none, it can reserve the first key for a time.
    ///
    /// - Throws: `CacheError`, with the code `undecodable` if a key has something that is no value of the type.
    func findFirst<Object: Codable & Sendable>(_ type: Object.Type, of keys: [String], reservingFor time: Duration?)
        async throws -> Finding<Object>
    {
        for _ in 0..<Self.maximumAttempts {
            let found = try await self.read(keys).map(self.nameInUse)
            for (index, name) in found.enumerated() {
                if let object = try name.requireValue(as: type) { return .value(object, index: index) }
            }
            guard let time else { return .vacancy(nil) }
            if let reservation = try await found[0].reserve(for: time) { return .vacancy(reservation) }
        }
        throw CacheError.contention
    }
}
#endif
