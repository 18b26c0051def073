// SPDX-License-Identifier: Apache-2.0

extension String {
    /// The text as a constant of SQL, whatever `standard_conforming_strings` is; it must not contain NUL.
    package var sqlLiteral: String {
        var bytes = Array("E'".utf8)
        bytes.reserveCapacity(self.utf8.count + 8)
        for byte in self.utf8 {
            if byte == UInt8(ascii: "'") || byte == UInt8(ascii: "\\") { bytes.append(byte) }
            bytes.append(byte)
        }
        bytes.append(UInt8(ascii: "'"))
        return String(decoding: bytes, as: UTF8.self)
    }

    /// Splits a reply at an ASCII character, which never forms one character with its neighbour here.
    package func parts(between separator: Unicode.Scalar, most: Int = .max) -> [String] {
        let byte = UInt8(ascii: separator)
        var text = self
        return text.withUTF8 { bytes in
            unsafe bytes.split(separator: byte, maxSplits: most - 1, omittingEmptySubsequences: false)
                .map { unsafe String(decoding: UnsafeBufferPointer(rebasing: $0), as: UTF8.self) }
        }
    }

    /// Splits at an ASCII text, byte by byte: each program does this to all the SQL at its start.
    func parts(around separator: String) -> [String] {
        let bytes = Array(self.utf8)
        let pattern = Array(separator.utf8)
        var parts: [String] = []
        var start = 0
        var index = 0
        while index + pattern.count <= bytes.count {
            guard bytes[index] == pattern[0], bytes[index...].starts(with: pattern) else {
                index += 1
                continue
            }
            parts.append(String(decoding: bytes[start..<index], as: UTF8.self))
            index += pattern.count
            start = index
        }
        return parts + [String(decoding: bytes[start...], as: UTF8.self)]
    }

    /// Replaces placeholders in their order, so a value can contain later ones.
    package func filling(_ values: KeyValuePairs<String, String>) -> String {
        values.reduce(self) { $0.parts(around: $1.key).joined(separator: $1.value) }
    }
}
