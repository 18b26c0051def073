// SPDX-License-Identifier: Apache-2.0

#if Hummingbird
import HoldfastWeb

/// Selects the query items that responses depend on.
enum QueryItems {
    /// Returns the items of a query that have certain names, however the client has escaped them.
    ///
    /// `ids` and `ids[]` both stand for `ids`, `ids[]` and `ids[0]`, and `filter` stands for `filter[color]` too.
    ///
    /// - Parameters:
    ///   - query: The query without its question mark.
    ///   - names: The names of the items to keep.
    /// - Returns: The items, sorted by the part of their names before any bracket. Items with the same such part keep
    ///   their order, because they can be the elements of one list.
    static func select(from query: String, named names: Set<String>) -> String {
        guard !query.isEmpty, !names.isEmpty else { return "" }
        let wanted = names.map { Self.decode($0[...]) }.map { $0.hasSuffix("[]") ? String($0.dropLast(2)) : $0 }
        let kept = query.split(separator: "&").enumerated().compactMap { index, item -> (String, Int, String)? in
            let name = Self.decode(item.prefix { $0 != "=" })
            guard wanted.contains(where: { name == $0 || name.hasPrefix("\($0)[") }) else { return nil }
            return (String(name.prefix { $0 != "[" }), index, CacheURL.normalize(item))
        }
        return kept.sorted { $0 < $1 }.map(\.2).joined(separator: "&")
    }

    /// Decodes percent escapes, and treats a plus sign and a space alike.
    static func decode(_ text: Substring) -> String {
        let parts = text.utf8.split(separator: UInt8(ascii: "%"), omittingEmptySubsequences: false)
        var bytes = Array(parts[0])
        for part in parts.dropFirst() {
            let digits = String(decoding: part.prefix(2), as: UTF8.self)
            if digits.utf8.count == 2, digits.allSatisfy(\.isHexDigit), let byte = UInt8(digits, radix: 16) {
                bytes += [byte] + part.dropFirst(2)
            } else {
                bytes += [UInt8(ascii: "%")] + part
            }
        }
        return String(decoding: bytes.map { $0 == UInt8(ascii: "+") ? UInt8(ascii: " ") : $0 }, as: UTF8.self)
    }
}
#endif
