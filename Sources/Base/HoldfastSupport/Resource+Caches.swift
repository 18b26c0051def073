// SPDX-License-Identifier: Apache-2.0

package import HoldfastCore

/// The locks that caches take, whose names contain keys.
extension Resource {
    /// The prefix of the locks of all loads.
    package static let loadPrefix = "cache/"
    private static let writePrefix = "cache-write/"

    /// The lock under which services load a key.
    package init(loadOf key: String, in namespace: String) {
        self.init(escaping: "\(Self.loadPrefix)\(namespace)/\(key)")
    }

    /// The lock under which services write a key to its source.
    package init(writeOf key: String, in namespace: String) {
        self.init(escaping: "\(Self.writePrefix)\(namespace)/\(key)")
    }

    /// The name of the cache and the key, split at their slashes; `nil` unless this is a lock of a cache.
    package var cachePath: [String]? {
        guard self.name.utf8.starts(with: Self.loadPrefix.utf8) || self.name.utf8.starts(with: Self.writePrefix.utf8)
        else { return nil }
        let parts = self.name.utf8.split(separator: UInt8(ascii: "/"), omittingEmptySubsequences: false).dropFirst()
        return parts.count < 2 ? nil : parts.map { PercentEncoding.decode(Substring($0)) ?? "" }
    }
}

extension ResourcePattern {
    /// Whether the lock of a load can match the pattern.
    package var mayMatchLoads: Bool {
        let start = self.description.prefix { $0 != "*" && $0 != "?" }
        return start.hasPrefix(Resource.loadPrefix) || Resource.loadPrefix.hasPrefix(start)
    }
}
