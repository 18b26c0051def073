// SPDX-License-Identifier: Apache-2.0

#if Hummingbird || Vapor
import HoldfastCache
import HoldfastCore

/// What the table or the tier has under a name.
struct ValueEntry: Sendable {
    /// The minimum time for which a removal is remembered.
    static let tombstoneTTL: Duration = .seconds(10 * 60)

    let stored: TierEntry
    /// `nil` for a tombstone, and for bytes in another format.
    let envelope: Envelope?

    init(_ stored: TierEntry, named name: String, in namespace: String) {
        self.stored = stored
        self.envelope = stored.payload.flatMap {
            try? Envelope($0, for: name, in: namespace, limit: CacheLimits.largestValue)
        }
    }

    var version: UInt64 { self.stored.version }

    /// The value as JSON, even if it has expired; `nil` if there is none.
    var value: ArraySlice<UInt8>? { self.envelope.flatMap { $0.isNotFound ? nil : $0.payload } }

    /// The remaining TTL of the value; `nil` if there is none.
    var remainingTime: Duration? {
        guard let envelope = self.envelope, !envelope.isNotFound else { return nil }
        return max(.zero, min(.nanoseconds(envelope.freshFor), TierReadPurpose.longestStorage) - self.stored.age)
    }

    /// How long the removal of the value is remembered.
    var removalTTL: Duration { min(max(self.remainingTime ?? .zero, Self.tombstoneTTL), CacheLimits.longestLife) }

    // MARK: - The entity tag

    /// The version that the plain name had when this entry with a hashed name was written; otherwise 0.
    var versionOfPlainName: UInt64 { self.numbers.first ?? 0 }
    /// Whether the writer of the entry had a table.
    var isForTable: Bool { self.numbers.count > 1 }

    private var numbers: [UInt64] { (self.envelope?.entityTag ?? "").split(separator: " ").compactMap { UInt64($0) } }

    static func entityTag(versionOfPlainName version: UInt64, isForTable: Bool) -> String {
        isForTable ? "\(version) 0" : "\(version)"
    }
}
#endif
