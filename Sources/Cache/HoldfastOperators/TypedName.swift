// SPDX-License-Identifier: Apache-2.0

import HoldfastSystem
import HoldfastTiers

/// The spellings of a key or tag that a person has typed.
package enum TypedName {
    /// Says that a new key may not be the one that services read; `nil` if there is no such doubt.
    package static func doubt(aboutNewKey key: String) -> String? {
        guard UUID(uuidString: key) != nil, key != key.lowercased() else { return nil }
        return "a cache that is keyed by UUID reads its keys in lower case, and does not find one such as \(key)"
    }

    /// Returns a name with its UUIDs in the other case; `nil` if it has none.
    ///
    /// Swift prints a UUID in upper case. Caches that are keyed by `UUID`, and PostgreSQL, write it in lower case.
    static func otherCase(of name: String) -> String? {
        let uuid = /[0-9A-Fa-f]{8}(?:-[0-9A-Fa-f]{4}){3}-[0-9A-Fa-f]{12}/
        guard name.utf8.count >= 36 else { return nil }
        let spellings = [
            name.replacing(uuid) { $0.output.lowercased() }, name.replacing(uuid) { $0.output.uppercased() },
        ]
        return spellings.first { $0 != name }
    }
}

extension InvalidationScope {
    /// The scope with its UUIDs in the other case; `nil` if it has none.
    var otherCase: InvalidationScope? {
        switch self {
        case .tag(let tag): TypedName.otherCase(of: tag).map { .tag($0) }
        case .prefix(let prefix): TypedName.otherCase(of: prefix).map { .prefix($0) }
        default: nil
        }
    }
}
