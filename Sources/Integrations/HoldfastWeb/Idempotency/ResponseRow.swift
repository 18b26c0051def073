// SPDX-License-Identifier: Apache-2.0

#if Hummingbird || Vapor
import HoldfastCache
import HoldfastCore

/// The place of a response in a ``ValueStore``, which a user's transaction can fill if it is a row in their database.
struct ResponseRow: Sendable {
    private let name: StoredValue
    /// Where the table is; `nil` unless transactions of users can write to it.
    let database: String?

    /// Takes a name that has no response.
    init(_ name: StoredValue) async throws {
        self.name = name
        self.database = name.hasTable ? try await name.storage.table()?.database : nil
    }

    /// Returns the row that a user's transaction writes.
    func committedValue(for change: ValueChange) -> CommittedValue {
        let namespace = self.name.storage.namespace
        let replaced = self.name.slot.rowVersion ?? 0
        var value = CommittedValue(
            self.name.envelope(for: change).encoded(for: self.name.key, in: namespace),
            for: self.name.key,
            in: namespace,
            retention: change.keptFor,
            versions: .init(reserved: replaced, committed: DurableRow.version(after: replaced))
        )
        value.database = self.database
        return value
    }

    /// Reads the response that the table has now.
    func read() async throws -> KeptResponse? {
        guard let table = try await self.name.storage.table() else { return nil }
        let row = try await self.name.storage.counting { try await $0.readRows([self.name.key], in: table)[0] }
        // The row of an earlier request can outlast its response by a moment.
        guard row.rowVersion != self.name.slot.rowVersion else { return nil }
        return try row.entry.value.map { try JSONCacheCodec<KeptResponse>().decode($0) }
    }
}
#endif
