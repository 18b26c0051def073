// SPDX-License-Identifier: Apache-2.0

#if Hummingbird || Vapor
/// The versions that a ``ValueStore`` had read when it wrote an entry, which are stored as its entity tag.
struct SeenVersions {
    /// How many rows an entry names.
    private static let depth = 4

    /// The version of the plain name, in an entry with a hashed name; otherwise 0.
    let plain: UInt64
    /// The versions of the rows before this entry, the last first.
    ///
    /// Holdfast 0.4 names one, and a writer without a table none.
    let ancestors: [UInt64]

    /// The version that the entry replaces; `nil` if its writer had no table.
    var base: UInt64? { self.ancestors.first }
    /// Whether the writer takes the entry of the tier for its change, and not for a copy of it.
    var reliesOnTier: Bool { self.ancestors.count < 2 }

    var entityTag: String { ([self.plain] + self.ancestors).map(String.init).joined(separator: " ") }

    /// Returns the ancestors of an entry that replaces this one, which has a version.
    func ancestors(ofSuccessorTo version: UInt64) -> [UInt64] {
        [version] + (self.ancestors.isEmpty ? [version] : self.ancestors.prefix(Self.depth - 1))
    }
}

extension SeenVersions {
    init(entityTag: String?) {
        let versions = (entityTag ?? "").split(separator: " ").compactMap { UInt64($0) }
        self.init(plain: versions.first ?? 0, ancestors: Array(versions.dropFirst()))
    }
}
#endif
