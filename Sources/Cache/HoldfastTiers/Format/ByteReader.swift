// SPDX-License-Identifier: Apache-2.0

/// Reads numbers and strings from untrusted bytes.
package struct ByteReader {
    /// The bytes that are not read yet.
    package private(set) var rest: ArraySlice<UInt8>

    package init(_ bytes: ArraySlice<UInt8>) { self.rest = bytes }

    /// Whether all bytes are read.
    package var isAtEnd: Bool { self.rest.isEmpty }

    /// Reads a number of bytes; `nil` if fewer are left.
    package mutating func bytes(_ count: Int) -> ArraySlice<UInt8>? {
        guard count >= 0, count <= self.rest.count else { return nil }
        defer { self.rest = self.rest.dropFirst(count) }
        return self.rest.prefix(count)
    }

    /// Reads a big-endian number of up to 8 bytes.
    package mutating func number(_ width: Int) -> UInt64? { self.bytes(width)?.reduce(0) { $0 << 8 | UInt64($1) } }

    /// Reads a UTF-8 string of a number of bytes.
    package mutating func text(_ count: Int) -> String? {
        guard let bytes = self.bytes(count) else { return nil }
        // ASCII needs no validation, which is slow.
        return bytes.allSatisfy { $0 < 0x80 }
            ? String(decoding: bytes, as: UTF8.self) : String(validating: bytes, as: UTF8.self)
    }
}

extension [UInt8] {
    /// Appends a big-endian number of up to 8 bytes.
    package mutating func append(_ number: UInt64, width: Int) {
        Swift.withUnsafeBytes(of: number.bigEndian) {
            self.append(contentsOf: UnsafeRawBufferPointer(rebasing: $0.suffix(width)))
        }
    }
}
