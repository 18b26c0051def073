// SPDX-License-Identifier: Apache-2.0

/// The entries of a namespace that an invalidation concerns.
public enum InvalidationScope: Sendable, Hashable {
    /// All entries with this tag.
    case tag(String)
    /// All entries whose key starts with this prefix.
    case prefix(String)
    /// All entries.
    case all
}

extension InvalidationScope {
    /// The scopes to invalidate in a tier: a prefix has two Unicode forms, because a key that compares bytes keeps its own.
    package var unicodeForms: [InvalidationScope] {
        switch self {
        case .all: [self]
        case .tag(let tag): [.tag(UnicodeNormalization.nfc(tag))]
        case .prefix(let prefix): UnicodeNormalization.forms(prefix).map { .prefix($0) }
        }
    }
}
