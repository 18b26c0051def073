// SPDX-License-Identifier: Apache-2.0

/// How Python's cache libraries store an integer: as decimal text, which Redis can increment, and not as a pickle.
///
/// These libraries look for such a string before they decode a value. A value of any other format that looks like one is
/// read wrongly: the byte `0x35`, which is 53 in MessagePack, becomes 5.
public enum PythonIntegerText: Hashable, Sendable, CaseIterable {
    /// django-redis and Django's own Redis cache: whatever `int()` accepts, such as ` 12 ` and `1_000`.
    case django
    /// cachelib and Flask-Caching: the same, but a value that begins with `!` is a pickle.
    case cachelib
    /// cashews: digits only. A negative integer is a pickle.
    case cashews

    /// Encodes an integer.
    ///
    /// - Parameter value: The value.
    /// - Returns: The decimal text, or `nil` if the library stores the value as a pickle.
    public func encode(_ value: PythonValue) -> [UInt8]? {
        let text: String
        switch value {
        case .int(let number): text = String(number)
        // CPython refuses to read longer strings.
        case .largeInt(let number) where number.littleEndianBytes.count <= 1785: text = number.description
        default: return nil
        }
        guard self != .cashews || !text.hasPrefix("-") else { return nil }
        return Array(text.utf8)
    }

    /// Decodes an integer.
    ///
    /// - Parameter bytes: The stored value.
    /// - Returns: The integer, or `nil` if the library reads the value in another way.
    public func decode(_ bytes: ArraySlice<UInt8>) -> PythonValue? {
        switch self {
        case .cashews:
            guard bytes.allSatisfy(Self.isDigit) else { return nil }
            return PythonValue(decimalDigits: bytes)
        case .django, .cachelib:
            let start = bytes.drop(while: Self.isSpace)
            guard let end = start.lastIndex(where: { !Self.isSpace($0) }) else { return nil }
            return Self.withoutSeparators(start.prefix(through: end)).flatMap { PythonValue(decimalDigits: $0) }
        }
    }

    /// Returns digits without the underscores between them, or `nil` if there are others.
    private static func withoutSeparators(_ text: ArraySlice<UInt8>) -> [UInt8]? {
        var result: [UInt8] = []
        for index in text.indices {
            guard text[index] == UInt8(ascii: "_") else {
                result.append(text[index])
                continue
            }
            guard index > text.startIndex, index + 1 < text.endIndex, self.isDigit(text[index - 1]),
                self.isDigit(text[index + 1])
            else { return nil }
        }
        return result
    }

    private static func isDigit(_ byte: UInt8) -> Bool { (UInt8(ascii: "0")...UInt8(ascii: "9")).contains(byte) }

    private static func isSpace(_ byte: UInt8) -> Bool { byte == 0x20 || (0x09...0x0D).contains(byte) }
}
