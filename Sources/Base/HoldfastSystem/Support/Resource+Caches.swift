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

    /// The lock that processes share while the tier may have older values than their journals.
    package init(staleTierOf namespace: String) { self.init(escaping: "cache-stale/\(namespace)") }

    /// The name of the cache and the key, split at their slashes; `nil` unless this is a lock of a cache.
    package var cachePath: [String]? {
        guard self.name.utf8.starts(with: Self.loadPrefix.utf8) || self.name.utf8.starts(with: Self.writePrefix.utf8)
        else { return nil }
        let parts = self.name.utf8.split(separator: UInt8(ascii: "/"), omittingEmptySubsequences: false).dropFirst()
        return parts.count < 2 ? nil : parts.map { PercentEncoding.decode(Substring($0)) ?? "" }
    }

    /// The name for logs and traces: that of a cache's lock ends after the name of the cache.
    package var nameInLogs: String { self.cachePath == nil ? self.name : Self.cuttingCacheKeys(from: self.name) }

    /// Cuts a message off where the key in the name of a cache's lock begins, because nothing marks the end of a key.
    static func cuttingCacheKeys(from message: String) -> String {
        let bytes = Array(message.utf8)
        for start in bytes.indices where start == 0 || " '\"({".utf8.contains(bytes[start - 1]) {
            let rest = bytes[start...]
            guard let prefix = [Self.loadPrefix, Self.writePrefix].first(where: { rest.starts(with: $0.utf8) }),
                let slash = rest.dropFirst(prefix.utf8.count).firstIndex(of: UInt8(ascii: "/"))
            else { continue }
            return String(decoding: bytes[...slash], as: UTF8.self) + "…"
        }
        return message
    }
}

extension ResourcePattern {
    /// Whether the lock of a load can match the pattern.
    package var mayMatchLoads: Bool {
        let start = self.description.prefix { $0 != "*" && $0 != "?" }
        return start.hasPrefix(Resource.loadPrefix) || Resource.loadPrefix.hasPrefix(start)
    }
}
