// SPDX-License-Identifier: Apache-2.0

#if Hummingbird
/// The versions that a ``HoldfastPersistDriver`` had read when it wrote an entry, which are stored as its entity tag.
struct SeenVersions {
    /// The version of the plain name, in an entry with a hashed name; otherwise 0.
    let plain: UInt64
    /// The version that the entry replaces; `nil` if its writer had no table.
    let base: UInt64?

    var entityTag: String { self.base.map { "\(self.plain) \($0)" } ?? "\(self.plain)" }
}

extension SeenVersions {
    init(entityTag: String?) {
        let versions = (entityTag ?? "").split(separator: " ").compactMap { UInt64($0) }
        self.init(plain: versions.first ?? 0, base: versions.dropFirst().first)
    }
}
#endif
