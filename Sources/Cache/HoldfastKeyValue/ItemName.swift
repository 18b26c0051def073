// SPDX-License-Identifier: Apache-2.0

import HoldfastCore
import HoldfastSystem

/// The name of an item: `NAMESPACE.e.KEY`, `NAMESPACE.marks` or `NAMESPACE.tags`.
///
/// Bytes other than letters, digits and `-_/` are written as `=` and two hexadecimal digits, and an empty key as `=`.
/// The names are therefore valid keys of NATS, the strictest of the servers.
package struct ItemName: Sendable {
    enum Kind: Sendable, Equatable {
        case entry(key: String)
        /// The generation table.
        case generations
        /// The archive of the generations of tags.
        case tags
    }

    let kind: Kind
    package let namespace: String

    /// The key, if the item is an entry.
    package var key: String? { if case .entry(let key) = self.kind { key } else { nil } }

    init(_ kind: Kind, in namespace: String) {
        self.kind = kind
        self.namespace = namespace
    }

    /// Parses a name; `nil` for that of another program.
    package init?(text: String) {
        let parts = text.split(separator: ".", omittingEmptySubsequences: false)
        guard parts.count >= 2, let namespace = Self.unescaped(parts[0]) else { return nil }
        switch (parts[1], parts.count) {
        case ("marks", 2): self.init(.generations, in: namespace)
        case ("tags", 2): self.init(.tags, in: namespace)
        case ("e", 3):
            guard let key = parts[2] == "=" ? "" : Self.unescaped(parts[2]) else { return nil }
            self.init(.entry(key: key), in: namespace)
        default: return nil
        }
    }

    var text: String {
        switch self.kind {
        case .entry(let key): Self.start(of: self.namespace, keyPrefix: key) + (key.isEmpty ? "=" : "")
        case .generations: Self.start(of: self.namespace) + "marks"
        case .tags: Self.start(of: self.namespace) + "tags"
        }
    }

    /// Returns the name of the entry of a key.
    package static func entry(_ key: String, in namespace: String) -> String {
        Self(.entry(key: key), in: namespace).text
    }

    /// Returns the start of the names of all namespaces, of one, or of those of its entries whose keys have a prefix.
    package static func start(of namespace: String?, keyPrefix: String? = nil) -> String {
        guard let namespace else { return "" }
        return self.escaped(namespace) + "." + (keyPrefix.map { "e." + self.escaped($0) } ?? "")
    }

    private static func escaped(_ text: String) -> String {
        if text.utf8.allSatisfy(self.isPlain) { return text }
        return PercentEncoding.encode(text, escape: UInt8(ascii: "="), keeping: self.isPlain)
    }

    private static func isPlain(_ byte: UInt8) -> Bool {
        switch Unicode.Scalar(byte) {
        case "a"..."z", "A"..."Z", "0"..."9", "-", "_", "/": true
        default: false
        }
    }

    private static func unescaped(_ text: Substring) -> String? {
        PercentEncoding.decode(text, escape: UInt8(ascii: "="))
    }
}
