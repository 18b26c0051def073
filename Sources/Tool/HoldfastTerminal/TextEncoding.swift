// SPDX-License-Identifier: Apache-2.0

/// Decodes text files.
package enum TextEncoding {
    /// Decodes UTF-8, and UTF-16 or UTF-32 with a byte order mark, which is removed.
    ///
    /// - Parameter bytes: The whole text.
    /// - Returns: The text, or `nil` if the encoding is another one.
    package static func text(of bytes: [UInt8]) -> String? {
        if bytes.starts(with: [0xEF, 0xBB, 0xBF]) { return String(validating: bytes.dropFirst(3), as: UTF8.self) }
        if bytes.starts(with: [0xFF, 0xFE, 0, 0]) {
            return Self.units(bytes.dropFirst(4), isLittle: true).flatMap { String(validating: $0, as: UTF32.self) }
        }
        if bytes.starts(with: [0, 0, 0xFE, 0xFF]) {
            return Self.units(bytes.dropFirst(4), isLittle: false).flatMap { String(validating: $0, as: UTF32.self) }
        }
        if bytes.starts(with: [0xFF, 0xFE]) {
            return Self.units(bytes.dropFirst(2), isLittle: true).flatMap { String(validating: $0, as: UTF16.self) }
        }
        if bytes.starts(with: [0xFE, 0xFF]) {
            return Self.units(bytes.dropFirst(2), isLittle: false).flatMap { String(validating: $0, as: UTF16.self) }
        }
        return String(validating: bytes, as: UTF8.self)
    }

    /// Combines bytes to larger code units; `nil` if the last one is incomplete.
    private static func units<Unit: FixedWidthInteger>(_ bytes: ArraySlice<UInt8>, isLittle: Bool) -> [Unit]? {
        let width = Unit.bitWidth / 8
        guard bytes.count.isMultiple(of: width) else { return nil }
        return stride(from: bytes.startIndex, to: bytes.endIndex, by: width).map { start in
            let unit = bytes[start..<start + width]
            return (isLittle ? Array(unit.reversed()) : Array(unit)).reduce(0) { $0 << 8 | Unit($1) }
        }
    }
}
