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
    /// The scopes to invalidate in a tier: one for each Unicode form, because early 0.1.0 did not normalize strings.
    var unicodeForms: [InvalidationScope] {
        switch self {
        case .all: [self]
        case .tag(let tag): UnicodeNormalization.forms(tag).map { .tag($0) }
        case .prefix(let prefix): UnicodeNormalization.forms(prefix).map { .prefix($0) }
        }
    }
}
