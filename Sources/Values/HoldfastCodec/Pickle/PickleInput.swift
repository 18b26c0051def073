// SPDX-License-Identifier: Apache-2.0

/// The bytes of a pickle and how far they have been read.
struct PickleInput {
    private let bytes: ArraySlice<UInt8>
    private var position: Int

    /// Creates an input at its first byte.
    init(_ bytes: ArraySlice<UInt8>) {
        self.bytes = bytes
        self.position = bytes.startIndex
    }

    /// The number of bytes that have been read.
    var offset: Int { self.position - self.bytes.startIndex }

    /// The number of bytes that are left.
    var remaining: Int { self.bytes.endIndex - self.position }

    /// Reads a byte.
    mutating func byte() throws(PickleError) -> UInt8 {
        guard self.position < self.bytes.endIndex else { throw self.ending() }
        defer { self.position += 1 }
        return self.bytes[self.position]
    }

    /// Reads some bytes, as many as were announced.
    mutating func take(_ count: UInt64) throws(PickleError) -> ArraySlice<UInt8> {
        guard count <= UInt64(self.remaining) else { throw self.ending() }
        let end = self.position + Int(count)
        defer { self.position = end }
        return self.bytes[self.position..<end]
    }

    /// Reads a number of some bytes, the lowest first.
    mutating func number(bytes count: Int) throws(PickleError) -> UInt64 {
        guard count <= self.remaining else { throw self.ending() }
        var number: UInt64 = 0
        for index in 0..<count { number |= UInt64(self.bytes[self.position + index]) << UInt64(index * 8) }
        self.position += count
        return number
    }

    /// Reads up to the end of the line, and skips the end.
    mutating func line() throws(PickleError) -> ArraySlice<UInt8> {
        guard let end = self.bytes[self.position...].firstIndex(of: UInt8(ascii: "\n")) else { throw self.ending() }
        defer { self.position = end + 1 }
        return self.bytes[self.position..<end]
    }

    private func ending() -> PickleError {
        PickleError(.damaged, message: "the pickle is cut off after \(self.bytes.count) bytes")
    }
}
