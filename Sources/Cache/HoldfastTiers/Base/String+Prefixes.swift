// SPDX-License-Identifier: Apache-2.0

extension String {
    /// Returns the longest prefix whose invalidation covers the keys that begin with this string or another one.
    package func prefix(sharedWith other: String) -> String {
        let shared = zip(self.unicodeScalars, other.unicodeScalars).prefix { $0 == $1 }.map(\.0)
        return String(String.UnicodeScalarView(shared))
    }

    /// Returns this prefix if a table has room for it, or else its longest beginning that replaces one of the others.
    package func prefix(fittingAmong others: some Collection<[UInt8]>) -> String {
        guard others.count >= CacheLimits.maximumPrefixes else { return self }
        let shared = others.map { self.prefix(sharedWith: String(decoding: $0, as: UTF8.self)) }
        return shared.max { $0.utf8.count < $1.utf8.count } ?? ""
    }
}
