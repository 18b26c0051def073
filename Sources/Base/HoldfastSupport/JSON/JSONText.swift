// SPDX-License-Identifier: Apache-2.0

#if canImport(FoundationEssentials)
import FoundationEssentials
#else
import Foundation
#endif

/// A valid JSON value from another source, which can be printed safely.
package struct JSONText: Sendable, Hashable {
    /// The original text without white space around it.
    package let bytes: [UInt8]

    /// Reads JSON; `nil` if it is not one complete value in UTF-8.
    package init?(_ bytes: some Sequence<UInt8>) {
        let bytes = Self.trimmed(Array(bytes)[...])
        // Some parsers accept UTF-16 as JSON, but others that read the value do not.
        guard !bytes.contains(0), String(validating: bytes, as: UTF8.self) != nil, JSONCheck.isValue(bytes)
        else { return nil }
        self.bytes = bytes
    }

    /// Creates a value from a part of valid JSON.
    private init(part bytes: ArraySlice<UInt8>) { self.bytes = Self.trimmed(bytes) }

    /// Removes white space around the bytes.
    private static func trimmed(_ bytes: ArraySlice<UInt8>) -> [UInt8] {
        func isSpace(_ byte: UInt8) -> Bool { byte == 0x20 || byte == 0x09 || byte == 0x0A || byte == 0x0D }
        guard let first = bytes.firstIndex(where: { !isSpace($0) }), let last = bytes.lastIndex(where: { !isSpace($0) })
        else { return [] }
        return Array(bytes[first...last])
    }

    /// Creates a JSON string.
    package init(string: String) { self.bytes = Array(JSONValue.string(string).text.utf8) }

    /// The value with escapes for characters that are not safe on a terminal.
    ///
    /// Only strings can contain such characters, and there they can be escaped.
    package var text: String { self.text(breaksLines: true) }

    /// ``text`` on one line.
    package var line: String { self.text(breaksLines: false) }

    private func text(breaksLines: Bool) -> String {
        let text = String(decoding: self.bytes, as: UTF8.self)
        var result = ""
        result.reserveCapacity(self.bytes.count)
        for scalar in text.unicodeScalars {
            switch scalar {
            case "\n" where breaksLines: result.unicodeScalars.append(scalar)
            // These are between values; within strings they are already escaped.
            case "\n", "\r", "\t": result += " "
            case _ where TerminalText.isUnsafe(scalar):
                for unit in String(scalar).utf16 {
                    let digits = String(unit, radix: 16)
                    result += "\\u" + String(repeating: "0", count: 4 - digits.count) + digits
                }
            default: result.unicodeScalars.append(scalar)
            }
        }
        return result
    }

    /// The value as a string; `nil` if it is not a string.
    package var string: String? {
        try? JSONDecoder().decode(String.self, from: Data(self.bytes))
    }

    /// The value as a list of strings; `nil` if it is not one.
    package var strings: [String]? {
        try? JSONDecoder().decode([String].self, from: Data(self.bytes))
    }

    /// The members of the object, with their values as they are written; `nil` if the value is not an object.
    package var members: [(name: String, value: JSONText)]? {
        guard self.bytes.first == UInt8(ascii: "{") else { return nil }
        var members: [(name: String, value: JSONText)] = []
        var place = 1
        while true {
            self.skip(to: &place) { $0 == UInt8(ascii: "\"") || $0 == UInt8(ascii: "}") }
            guard place < self.bytes.count, self.bytes[place] == UInt8(ascii: "\"") else { return members }
            let nameStart = place
            self.skipValue(&place)
            guard let name = JSONText(part: self.bytes[nameStart..<place]).string else { return nil }
            self.skip(to: &place) { $0 == UInt8(ascii: ":") }
            let start = place + 1
            place = start
            self.skipValue(&place)
            members.append((name, JSONText(part: self.bytes[min(start, place)..<place])))
        }
    }

    private func skip(to place: inout Int, _ isThere: (UInt8) -> Bool) {
        while place < self.bytes.count, !isThere(self.bytes[place]) { place += 1 }
    }

    /// Skips a value, up to the comma, colon or bracket that ends it.
    private func skipValue(_ place: inout Int) {
        var (depth, isString) = (0, false)
        while place < self.bytes.count {
            let byte = self.bytes[place]
            if isString {
                if byte == UInt8(ascii: "\\") { place += 1 }
                if byte == UInt8(ascii: "\"") { isString = false }
            } else {
                switch byte {
                case UInt8(ascii: "\""): isString = true
                case UInt8(ascii: "{"), UInt8(ascii: "["): depth += 1
                case UInt8(ascii: ","), UInt8(ascii: ":"): if depth == 0 { return }
                case UInt8(ascii: "}"), UInt8(ascii: "]"):
                    if depth == 0 { return }
                    depth -= 1
                default: break
                }
            }
            place += 1
        }
    }
}
