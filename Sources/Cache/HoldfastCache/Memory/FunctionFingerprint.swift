// SPDX-License-Identifier: Apache-2.0

import HoldfastCore

/// The entity tag by which the entries and loads of a function with `@Cached` differ from those of other functions.
///
/// The key cannot identify the function, because programs also write keys by hand. An entry without a fingerprint, such
/// as one from `set`, is valid for all functions.
@usableFromInline
package struct FunctionFingerprint: Sendable, Hashable {
    /// The error of a read that has found the entry or the load of another function.
    package struct Conflict: Error {
        /// The fingerprint of that function.
        package let other: FunctionFingerprint
    }

    private static var prefix: String { "@Cached " }

    private let hash: UInt64

    var entityTag: String { Self.prefix + String(self.hash, radix: 16) }

    /// Creates the fingerprint of a function that is called on a type, which is the same in all processes.
    package init(of function: String, on type: String) {
        var (hash, function, type) = (FNV1a(), function, type)
        function.withUTF8 { hash.add($0) }
        hash.add(" ".utf8)
        type.withUTF8 { hash.add($0) }
        self.hash = hash.value
    }

    private init?(entityTag: String) {
        guard entityTag.hasPrefix(Self.prefix),
            let hash = UInt64(Substring(entityTag.utf8.dropFirst(Self.prefix.utf8.count)), radix: 16)
        else { return nil }
        self.hash = hash
    }

    /// Returns the error for an entity tag that is the fingerprint of another function.
    func conflict(with entityTag: String?) -> Conflict? {
        guard let entityTag, let other = Self(entityTag: entityTag), other != self else { return nil }
        return Conflict(other: other)
    }
}
