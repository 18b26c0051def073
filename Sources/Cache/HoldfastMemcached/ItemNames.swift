// SPDX-License-Identifier: Apache-2.0

import HoldfastCore
import HoldfastSystem

/// The keys of one namespace on the servers.
///
/// An entry is stored at `<prefix><namespace>:<key>`, and the generation table of the namespace at
/// `<prefix><namespace>%m`; `<prefix><namespace>%s` has the share of each server. Bytes that a key of Memcached cannot have, `%`, and `:` in a namespace are written as `%`
/// and two hexadecimal digits.
///
/// A name that is too long ends in `%h` and the SHA-256 of the whole name. The item then contains the key as well, and
/// readers compare it.
struct ItemNames: Sendable {
    /// The key of one entry on the servers.
    struct Name: Sendable, Hashable {
        let text: String
        /// The key of the user, if the name contains only its digest.
        let long: String?
    }

    /// The maximum length of a namespace that is written out, in bytes.
    private static let longestNamespace = 100

    /// The start of the keys of all entries.
    let start: String
    /// The key of the generation table.
    let table: String
    /// The key of the item that each server has for its share of the entries.
    var share: String { self.table.dropLast() + "s" }

    init(prefix: String, namespace: String) {
        var name = Self.escaped(namespace, besides: UInt8(ascii: ":"))
        if name.utf8.count > Self.longestNamespace { name = "%h" + Self.digest(namespace) }
        self.start = "\(prefix)\(name):"
        self.table = "\(prefix)\(name)%m"
    }

    /// Returns the name of an entry.
    func entry(_ key: String) -> Name {
        let text = self.start + Self.escaped(key)
        if text.utf8.count <= MemcachedCommand.maximumKey { return Name(text: text, long: nil) }
        return Name(text: "\(self.start)%h\(Self.digest(key))", long: key)
    }

    /// Returns the key of the user for a key of the servers.
    ///
    /// The key is `nil` if only the item contains it. The result is `nil` for a key that is not in this namespace.
    func key(of text: String) -> (key: String?, name: String)? {
        guard text.utf8.starts(with: self.start.utf8) else { return nil }
        let rest = String(decoding: text.utf8.dropFirst(self.start.utf8.count), as: UTF8.self)
        if rest.hasPrefix("%h") { return (nil, text) }
        return PercentEncoding.decode(rest[...]).map { ($0, text) }
    }

    /// Returns the namespace of an item, or its digest, and whether it is the generation table; `nil` for other items.
    static func namespace(of text: String, prefix: String) -> (name: String, isTable: Bool)? {
        let rest = text.utf8.dropFirst(prefix.utf8.count)
        let colon = rest.firstIndex(of: UInt8(ascii: ":"))
        guard colon != nil || text.hasSuffix("%m") else { return nil }
        let name = String(decoding: colon.map { rest[..<$0] } ?? rest.dropLast(2), as: UTF8.self)
        return (PercentEncoding.decode(name[...]) ?? name, colon == nil)
    }

    private static func digest(_ text: String) -> String {
        let words = SHA256.words(text.utf8)
        return stride(from: 0, to: 8, by: 2).map { Hex.text(of: UInt64(words[$0]) << 32 | UInt64(words[$0 + 1])) }
            .joined()
    }

    private static func isPlain(_ byte: UInt8) -> Bool { byte > 0x20 && byte < 0x7F && byte != UInt8(ascii: "%") }

    private static func escaped(_ text: String, besides other: UInt8 = 0) -> String {
        if text.utf8.allSatisfy({ self.isPlain($0) && $0 != other }) { return text }
        return PercentEncoding.encode(text) { self.isPlain($0) && $0 != other }
    }
}
