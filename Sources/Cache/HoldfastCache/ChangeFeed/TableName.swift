// SPDX-License-Identifier: Apache-2.0

/// Reads the name of a table, for tags and for feeds.
package enum TableName {
    /// The bytes to which PostgreSQL shortens a name.
    private static let longest = 63

    /// Returns a name that is written as in SQL without its schema, its quotes and its capital letters.
    ///
    /// `product`, `Shop.Product` and `"shop"."Product"` are all `product`. Tables that become equal invalidate each
    /// other's entries, which is harmless.
    package static func canonical(_ name: String) -> String {
        if name.utf8.count <= self.longest, name.utf8.allSatisfy(self.isPlain) { return name }
        var last = ""
        var closingQuote: Unicode.Scalar?
        var previous: Unicode.Scalar?
        for scalar in name.unicodeScalars {
            defer { previous = scalar }
            switch scalar {
            case _ where scalar == closingQuote: closingQuote = nil
            case _ where closingQuote != nil: last.unicodeScalars.append(scalar)
            case "\"", "`":
                // A doubled quote stands for itself.
                if previous == scalar { last.unicodeScalars.append(scalar) }
                closingQuote = scalar
            case "[": closingQuote = "]"
            case ".": last = ""
            default: last.unicodeScalars.append(scalar)
            }
        }
        var bare = last.drop(while: \.isWhitespace)
        while bare.utf8.count > self.longest || bare.last?.isWhitespace == true {
            bare.unicodeScalars.removeLast()
        }
        return bare.lowercased()
    }

    private static func isPlain(_ byte: UInt8) -> Bool {
        switch Unicode.Scalar(byte) {
        case "a"..."z", "0"..."9", "_": true
        default: false
        }
    }
}
