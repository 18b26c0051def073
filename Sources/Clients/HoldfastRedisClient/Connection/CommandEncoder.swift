// SPDX-License-Identifier: Apache-2.0

package import HoldfastCore
package import NIOCore

/// Writes commands directly into a buffer, as arrays of bulk strings (RESP2).
///
/// Each part takes one write to the buffer. Separate writes for the fields of a part would cost more than everything
/// else that the caller does for a command.
package struct CommandEncoder: Sendable {
    /// The buffer.
    package var buffer: ByteBuffer
    /// The form of the keys in script calls.
    package var keyEncoding = KeyEncoding.stable
    /// The form of a script that the server may have lost.
    var lostScripts = ScriptForm.text

    /// The space for `$`, a length and two line ends.
    private static let frame = 32

    /// Creates an encoder for a buffer that is empty or contains complete commands.
    package init(_ buffer: ByteBuffer) { self.buffer = buffer }

    /// Starts a command with a number of parts, including its name.
    package mutating func begin(_ count: Int) {
        unsafe self.buffer.writeWithUnsafeMutableBytes(minimumWritableBytes: Self.frame) { bytes in
            var cursor = unsafe Cursor(bytes)
            cursor.length(count, type: UInt8(ascii: "*"))
            return cursor.count
        }
    }

    /// Writes a part.
    package mutating func part(_ text: String) {
        let count = text.utf8.count
        unsafe self.buffer.writeWithUnsafeMutableBytes(minimumWritableBytes: count + Self.frame) { bytes in
            var cursor = unsafe Cursor(bytes)
            cursor.length(count, type: UInt8(ascii: "$"))
            cursor.text(text)
            cursor.end()
            return cursor.count
        }
    }

    /// Writes a part made of up to four pieces.
    package mutating func part(_ first: String, then second: String, then third: String = "", then fourth: String = "")
    {
        let count = first.utf8.count + second.utf8.count + third.utf8.count + fourth.utf8.count
        unsafe self.buffer.writeWithUnsafeMutableBytes(minimumWritableBytes: count + Self.frame) { bytes in
            var cursor = unsafe Cursor(bytes)
            cursor.length(count, type: UInt8(ascii: "$"))
            cursor.text(first)
            cursor.text(second)
            cursor.text(third)
            cursor.text(fourth)
            cursor.end()
            return cursor.count
        }
    }

    /// Writes a part that a closure composes of strings and numbers, without a string in between.
    ///
    /// - Parameters:
    ///   - textBytes: The total length of the strings.
    ///   - numbers: How many numbers and single characters there are at most.
    ///   - compose: Writes the content.
    package mutating func part(textBytes: Int, numbers: Int, compose: (inout Cursor) -> Void) {
        let capacity = Self.frame + textBytes + numbers * Cursor.longestNumber
        unsafe self.buffer.writeWithUnsafeMutableBytes(minimumWritableBytes: capacity + Self.frame) { bytes in
            // The length stands before the content, so the content is moved there once the length is known.
            var content = unsafe Cursor(UnsafeMutableRawBufferPointer(rebasing: bytes[Self.frame..<capacity]))
            compose(&content)
            var cursor = unsafe Cursor(bytes)
            cursor.length(content.count, type: UInt8(ascii: "$"))
            unsafe cursor.copy(UnsafeRawBufferPointer(rebasing: bytes[Self.frame..<Self.frame + content.count]))
            cursor.end()
            return cursor.count
        }
    }

    /// Writes a full request id as a part.
    package mutating func part(_ id: RequestID) {
        unsafe self.buffer.writeWithUnsafeMutableBytes(minimumWritableBytes: 32 + Self.frame) { bytes in
            var cursor = unsafe Cursor(bytes)
            cursor.length(32, type: UInt8(ascii: "$"))
            cursor.hexadecimal(id.high)
            cursor.hexadecimal(id.low)
            cursor.end()
            return cursor.count
        }
    }

    /// Writes a number as a part.
    package mutating func part(_ number: Int64) {
        unsafe self.buffer.writeWithUnsafeMutableBytes(minimumWritableBytes: 2 * Self.frame) { bytes in
            var cursor = unsafe Cursor(bytes)
            cursor.length(Cursor.digits(number.magnitude) + (number < 0 ? 1 : 0), type: UInt8(ascii: "$"))
            cursor.decimal(number)
            cursor.end()
            return cursor.count
        }
    }

    /// Writes bytes as a part.
    package mutating func part(_ bytes: [UInt8]) {
        unsafe self.buffer.writeWithUnsafeMutableBytes(minimumWritableBytes: bytes.count + Self.frame) { target in
            var cursor = unsafe Cursor(target)
            cursor.length(bytes.count, type: UInt8(ascii: "$"))
            unsafe bytes.withUnsafeBytes { unsafe cursor.copy($0) }
            cursor.end()
            return cursor.count
        }
    }

    /// Writes bytes that are already encoded.
    package mutating func raw(_ bytes: [UInt8]) { self.buffer.writeBytes(bytes) }

    /// Moves the bytes of another encoder to this one.
    mutating func take(_ other: inout Self) {
        self.buffer.writeBuffer(&other.buffer)
        other.buffer.clear()
    }

    /// Writes a whole command.
    package mutating func command(_ parts: [String]) {
        self.begin(parts.count)
        for part in parts { self.part(part) }
    }
}

extension CommandEncoder {
    /// A position in a buffer, which is valid only while the buffer is lent to a closure.
    ///
    /// A write beyond the reserved space is an error in the program, and traps.
    @safe package struct Cursor {
        /// The length of the longest 64-bit number.
        fileprivate static let longestNumber = 20

        private let bytes: UnsafeMutableRawBufferPointer
        fileprivate private(set) var count = 0

        fileprivate init(_ bytes: UnsafeMutableRawBufferPointer) { unsafe self.bytes = bytes }

        /// Writes an ASCII character.
        package mutating func character(_ character: Unicode.Scalar) { self.byte(UInt8(ascii: character)) }

        /// Writes a string.
        package mutating func text(_ text: String) {
            var text = text
            guard !text.isEmpty else { return }
            text.withUTF8 { unsafe self.copy(UnsafeRawBufferPointer($0)) }
        }

        /// Writes a number in decimal digits.
        package mutating func decimal(_ number: Int64) {
            if number < 0 { self.character("-") }
            self.decimal(number.magnitude)
        }

        /// Writes a number in decimal digits.
        package mutating func decimal(_ number: UInt64) {
            let target = unsafe self.next(Self.digits(number))
            var rest = number
            for index in (0..<target.count).reversed() {
                unsafe target[index] = UInt8(ascii: "0") + UInt8(rest % 10)
                rest /= 10
            }
        }

        /// Writes a number in 16 lower-case hexadecimal digits.
        package mutating func hexadecimal(_ word: UInt64) {
            let target = unsafe self.next(16)
            for index in 0..<16 {
                let nibble = UInt8(truncatingIfNeeded: word >> UInt64(60 - 4 * index)) & 0xF
                unsafe target[index] = nibble < 10 ? UInt8(ascii: "0") + nibble : UInt8(ascii: "a") + nibble - 10
            }
        }

        fileprivate static func digits(_ number: UInt64) -> Int {
            var count = 1
            var rest = number / 10
            while rest > 0 {
                count += 1
                rest /= 10
            }
            return count
        }

        fileprivate mutating func end() {
            self.byte(0x0D)
            self.byte(0x0A)
        }

        fileprivate mutating func length(_ length: Int, type: UInt8) {
            self.byte(type)
            self.decimal(UInt64(length))
            self.end()
        }

        /// Writes bytes, which may overlap with their destination.
        fileprivate mutating func copy(_ source: UnsafeRawBufferPointer) {
            unsafe self.next(source.count).copyMemory(from: source)
        }

        @inline(__always)
        private mutating func byte(_ byte: UInt8) { unsafe self.next(1)[0] = byte }

        /// Returns the next bytes, and moves behind them.
        @inline(__always)
        private mutating func next(_ length: Int) -> UnsafeMutableRawBufferPointer {
            precondition(unsafe length <= self.bytes.count - self.count, "a part is longer than announced")
            defer { self.count += length }
            return unsafe UnsafeMutableRawBufferPointer(rebasing: self.bytes[self.count..<self.count + length])
        }
    }
}
