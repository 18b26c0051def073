// SPDX-License-Identifier: Apache-2.0

extension String {
    /// Returns the longest prefix whose invalidation covers the keys that begin with this string or another one.
    func prefix(sharedWith other: String) -> String {
        let shared = zip(self.unicodeScalars, other.unicodeScalars).prefix { $0 == $1 }.map(\.0)
        return String(String.UnicodeScalarView(shared))
    }
}
