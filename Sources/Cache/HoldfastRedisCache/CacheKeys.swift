// SPDX-License-Identifier: Apache-2.0

import HoldfastCore
import HoldfastRedisClient
import HoldfastSystem

/// The keys of one namespace on a server.
///
/// An entry is stored at `<prefix><namespace>:<key>`. In the namespace, `:`, `%`, `{` and `}` are written as `%3A`,
/// `%25`, `%7B` and `%7D`. Therefore two namespaces never share a key or a prefix of keys, and a cluster hashes each
/// key as a whole, unless the key of the user contains a hash tag.
///
/// Generations and claims are stored at `<prefix>{<namespace>}:…`, and never collide with entries. In a cluster, a claim
/// is at `<prefix>{<tag>}:c:<namespace>:<key>` instead, where the tag puts it into the slot of its entry.
struct CacheKeys: Sendable {
    /// The prefix of the keys of all entries.
    var start: String { self.prefix + self.namespace + ":" }
    /// The key of the generations of the namespace.
    var generations: String { self.shared("m") }
    /// The key of the index of the tags.
    var index: String { self.shared("g") }
    /// The key of the invalidated tags, sorted by their generations.
    var invalidatedTags: String { self.shared("q") }

    /// The key that tells whether a snapshot has the last change of the sessions; see ``RestoreCheck``.
    var checkpoint: String { self.shared("r") }

    /// Returns the key which says that the promotion of a run of a server was checked; see ``Promotion``.
    func promotion(of run: String) -> String { self.shared("p:\(run)") }

    private let prefix: String
    /// The namespace with its escapes.
    private let namespace: String
    private let isInCluster: Bool

    init(prefix: String, namespace: String, isInCluster: Bool = false) {
        self.prefix = prefix
        self.isInCluster = isInCluster
        self.namespace = namespace.utf8.contains { ":%{}".utf8.contains($0) } ? Self.escaped(namespace) : namespace
    }

    private func shared(_ name: String) -> String { "\(self.prefix){\(self.namespace)}:\(name)" }

    /// Returns the form that a namespace has in keys.
    static func escaped(_ namespace: String) -> String {
        var escaped = ""
        for scalar in namespace.unicodeScalars {
            switch scalar {
            case ":": escaped += "%3A"
            case "%": escaped += "%25"
            case "{": escaped += "%7B"
            case "}": escaped += "%7D"
            default: escaped.unicodeScalars.append(scalar)
            }
        }
        return escaped
    }

    /// Returns the key of an entry on the server.
    func entry(_ key: String) -> String { self.start + key }

    /// Returns the key of the claim of a load.
    func claim(_ key: String) -> String { self.beside(key, as: "c") }

    /// Returns the key with the outcome of the last claim that has dismissed its waiters.
    func outcome(_ key: String) -> String { self.beside(key, as: "o") }

    private func beside(_ key: String, as kind: String) -> String {
        guard self.isInCluster else { return self.shared("\(kind):\(key)") }
        return "\(self.prefix){\(RedisSlot(of: self.entry(key)).tag)}:\(kind):\(self.namespace):\(key)"
    }

    /// Returns the keys of the generation of a tag and of its group in the index.
    func tag(_ tag: String) -> [String] {
        [self.shared("t:" + tag), "\(self.index):\(Hex.text(of: FNV1a.hash(tag.utf8)).suffix(2))"]
    }

    /// Returns whether a key has the generation of a tag.
    func isTag(_ key: String) -> Bool { key.utf8.starts(with: self.shared("t:").utf8) }

    /// The slot of all generations, on a cluster.
    var slot: RedisSlot { RedisSlot(of: self.generations) }

    /// Returns the key of an entry without prefix and namespace, or `nil` if it belongs to another namespace.
    func key(from bytes: [UInt8]) -> String? {
        // Compare bytes: a `Character` can start in the namespace and end in the key.
        let start = Array(self.start.utf8)
        guard bytes.starts(with: start) else { return nil }
        return String(validating: bytes[start.count...], as: UTF8.self)
    }

    /// Returns a glob pattern that matches all entries whose keys start with a prefix.
    func glob(_ prefix: String) -> String { Self.literal(self.start + prefix) + "*" }

    /// Returns a glob pattern that matches the claims of all namespaces.
    static func globOfClaims(prefix: String) -> String { Self.literal(prefix) + "{*}:c:*" }

    /// Returns what a key on the server claims, or `nil` if it is no claim.
    static func claim(in bytes: [UInt8], prefix: String, isInCluster: Bool) -> (namespace: String, key: String)? {
        let tag = bytes.dropFirst(prefix.utf8.count + 1).prefix { $0 != UInt8(ascii: "}") }
        var rest = bytes.dropFirst(tag.endIndex + "}:c:".utf8.count)
        let name = isInCluster ? rest.prefix { $0 != UInt8(ascii: ":") } : tag
        if isInCluster { rest = rest.dropFirst(name.count + 1) }
        guard let namespace = PercentEncoding.decode(Substring(decoding: name, as: UTF8.self)),
            let key = String(validating: rest, as: UTF8.self),
            CacheKeys(prefix: prefix, namespace: namespace, isInCluster: isInCluster).claim(key).utf8.elementsEqual(
                bytes
            )
        else { return nil }
        return (namespace, key)
    }

    /// Returns a glob pattern that matches only this text.
    static func literal(_ text: String) -> String {
        var glob = ""
        for scalar in text.unicodeScalars {
            if "*?[]\\^-".unicodeScalars.contains(scalar) { glob += "\\" }
            glob.unicodeScalars.append(scalar)
        }
        return glob
    }
}
