// SPDX-License-Identifier: Apache-2.0

#if Hummingbird || Vapor
import HTTPTypes

/// A parser for the `Idempotency-Key` header of a request.
///
/// The draft defines the value as a string of a structured field, such as `"8e03978e-…"`. Because many clients leave
/// out the quotation marks, a value without them is accepted too. Source: draft-ietf-httpapi-idempotency-key-header;
/// RFC 9651, section 4.2.5.
package enum IdempotencyKeyField {
    /// The name of the header.
    package static let name = "Idempotency-Key"
    /// The maximum length of a key in characters.
    static let maximumLength = 255

    private static let quote = UInt8(ascii: "\"")
    private static let backslash = UInt8(ascii: "\\")

    /// Returns the key in the headers of a request, or `nil` if it has none.
    ///
    /// - Throws: ``Rejection`` with status 400 if the request has several keys or the key is invalid.
    static func key(among values: [String]) throws -> String? {
        guard let value = values.first else { return nil }
        guard values.count == 1 else {
            throw Rejection(.badRequest, message: "the request has several Idempotency-Keys")
        }
        guard let key = Self.parse(value), (1...Self.maximumLength).contains(key.utf8.count) else {
            throw Rejection(
                .badRequest,
                message: "Idempotency-Key must have 1 to \(Self.maximumLength) ASCII characters, such as a UUID; "
                    + "put a key with spaces, commas or semicolons in quotation marks"
            )
        }
        return key
    }

    /// Parses the value of the header, or returns `nil` if it is neither a quoted string nor a single word.
    static func parse(_ value: String) -> String? {
        var rest = value.utf8.drop { $0 == UInt8(ascii: " ") }
        guard rest.first == Self.quote else {
            let word = rest.prefix { (0x21...0x7E).contains($0) && !"\",;\\".utf8.contains($0) }
            rest = rest.dropFirst(word.count)
            return rest.allSatisfy { $0 == UInt8(ascii: " ") } ? String(decoding: word, as: UTF8.self) : nil
        }
        rest = rest.dropFirst()
        var key: [UInt8] = []
        while let byte = rest.popFirst() {
            switch byte {
            case Self.quote:
                // Parameters can follow the string. They have no meaning for this header.
                let next = rest.first { $0 != UInt8(ascii: " ") }
                return next == nil || next == UInt8(ascii: ";") ? String(decoding: key, as: UTF8.self) : nil
            case Self.backslash:
                guard let escaped = rest.popFirst(), escaped == Self.quote || escaped == Self.backslash else {
                    return nil
                }
                key.append(escaped)
            case 0x20...0x7E: key.append(byte)
            default: return nil
            }
        }
        return nil
    }
}
#endif
