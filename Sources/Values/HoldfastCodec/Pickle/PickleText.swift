// SPDX-License-Identifier: Apache-2.0

import HoldfastCore

/// The notations of text and bytes in pickles.
enum PickleText {
    /// Returns the UTF-8 of a string in which characters are written as `\u1234` or `\U00012345`, and others as Latin-1.
    ///
    /// This is Python's `raw-unicode-escape`. A surrogate gets the three bytes that Python gives it.
    static func unescapedUnicode(_ line: ArraySlice<UInt8>) -> [UInt8] {
        var result: [UInt8] = []
        result.reserveCapacity(line.count)
        var rest = line
        while let byte = rest.popFirst() {
            guard byte == UInt8(ascii: "\\"), let letter = rest.first else {
                self.append(UInt32(byte), to: &result)
                continue
            }
            let digits = letter == UInt8(ascii: "u") ? 4 : letter == UInt8(ascii: "U") ? 8 : 0
            if digits > 0, let code = self.hexadecimal(rest.dropFirst().prefix(digits), digits: digits) {
                self.append(code, to: &result)
                rest.removeFirst(digits + 1)
            } else {
                // A backslash before another character stands for itself, and so does that character.
                result.append(byte)
                self.append(UInt32(letter), to: &result)
                rest.removeFirst()
            }
        }
        return result
    }

    /// Returns the bytes of a string of Python 2 as its source code has it, or `nil` if it is none.
    static func unquoted(_ line: ArraySlice<UInt8>) -> [UInt8]? {
        guard line.count >= 2, let quote = line.first, line.last == quote,
            quote == UInt8(ascii: "'") || quote == UInt8(ascii: "\"")
        else { return nil }
        var result: [UInt8] = []
        var rest = line.dropFirst().dropLast()
        while let byte = rest.popFirst() {
            if byte != UInt8(ascii: "\\") {
                result.append(byte)
            } else if let escaped = self.escapedByte(&rest) {
                result.append(escaped)
            } else {
                return nil
            }
        }
        return result
    }

    /// Reads what follows a backslash.
    private static func escapedByte(_ rest: inout ArraySlice<UInt8>) -> UInt8? {
        guard let letter = rest.popFirst() else { return nil }
        switch letter {
        case UInt8(ascii: "\\"), UInt8(ascii: "'"), UInt8(ascii: "\""): return letter
        case UInt8(ascii: "n"): return 0x0A
        case UInt8(ascii: "r"): return 0x0D
        case UInt8(ascii: "t"): return 0x09
        case UInt8(ascii: "a"): return 0x07
        case UInt8(ascii: "b"): return 0x08
        case UInt8(ascii: "f"): return 0x0C
        case UInt8(ascii: "v"): return 0x0B
        case UInt8(ascii: "x"):
            guard let code = self.hexadecimal(rest.prefix(2), digits: 2) else { return nil }
            rest.removeFirst(2)
            return UInt8(truncatingIfNeeded: code)
        case UInt8(ascii: "0")...UInt8(ascii: "7"):
            var code = UInt32(letter - UInt8(ascii: "0"))
            for digit in rest.prefix(2) {
                guard (UInt8(ascii: "0")...UInt8(ascii: "7")).contains(digit) else { break }
                code = code * 8 + UInt32(digit - UInt8(ascii: "0"))
                rest.removeFirst()
            }
            return UInt8(truncatingIfNeeded: code)
        default: return nil
        }
    }

    /// Returns UTF-8 in which `U+FFFD` stands for each surrogate.
    static func replacingSurrogates(in bytes: some Collection<UInt8>) -> [UInt8] {
        var result = Array(bytes)
        for index in result.indices.dropFirst(2)
        where result[index - 2] == 0xED && result[index - 1] >= 0xA0 && result[index - 1] <= 0xBF {
            (result[index - 2], result[index - 1], result[index]) = (0xEF, 0xBF, 0xBD)
        }
        return result
    }

    /// Returns the bytes of a string whose characters are below 256, or `nil` if others are in it.
    static func latin1(_ text: String) -> [UInt8]? {
        var result: [UInt8] = []
        result.reserveCapacity(text.utf8.count)
        for character in text.unicodeScalars {
            guard let byte = UInt8(exactly: character.value) else { return nil }
            result.append(byte)
        }
        return result
    }

    private static func hexadecimal(_ text: ArraySlice<UInt8>, digits: Int) -> UInt32? {
        guard text.count == digits else { return nil }
        var code: UInt32 = 0
        for digit in text {
            guard let value = Hex.value(of: digit) else { return nil }
            code = code << 4 | UInt32(value)
        }
        return code
    }

    /// Adds the UTF-8 of a character, or a byte that no UTF-8 has for what is beyond Unicode.
    private static func append(_ code: UInt32, to result: inout [UInt8]) {
        func part(_ shift: UInt32) -> UInt8 { 0x80 | UInt8(truncatingIfNeeded: code >> shift) & 0x3F }
        switch code {
        case 0..<0x80: result.append(UInt8(code))
        case 0x80..<0x800: result += [0xC0 | UInt8(code >> 6), part(0)]
        case 0x800..<0x1_0000: result += [0xE0 | UInt8(code >> 12), part(6), part(0)]
        case 0x1_0000..<0x11_0000: result += [0xF0 | UInt8(code >> 18), part(12), part(6), part(0)]
        default: result.append(0xFF)
        }
    }
}
