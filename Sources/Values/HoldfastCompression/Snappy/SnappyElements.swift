// SPDX-License-Identifier: Apache-2.0

#if Snappy
/// The raw format of Snappy: the decoded size, then literals and copies.
///
/// The library decodes it. This reader finds the size, and the reason when the library refuses the bytes.
enum SnappyElements {
    /// Reads the decoded size, which has seven bits in each byte and the lowest ones first.
    ///
    /// - Parameter bytes: The size and the elements. The bytes that are read are removed.
    /// - Returns: The size.
    /// - Throws: ``CompressionError`` when there is no size of at most 32 bits.
    static func readSize(from bytes: inout ArraySlice<UInt8>) throws -> Int {
        var size = 0
        for shift in stride(from: 0, through: 28, by: 7) {
            guard let byte = bytes.popFirst() else { throw CompressionError.truncated }
            size |= Int(byte & 0x7F) << shift
            if byte < 0x80 {
                guard size <= DecodedSize.largest else { break }
                return size
            }
        }
        throw CompressionError.damaged("the decoded size has more than 32 bits")
    }

    /// Finds out why the library cannot decompress bytes.
    static func reason(for bytes: ArraySlice<UInt8>) -> CompressionError {
        var bytes = bytes
        var count = 0
        do {
            let size = try self.readSize(from: &bytes)
            while count < size {
                let (decoded, offset) = try self.readElement(from: &bytes)
                guard offset.map({ 1...max(count, 1) ~= $0 && count > 0 }) ?? true else {
                    return .damaged("a copy begins before the data")
                }
                count += decoded
            }
            guard count == size else { return .damaged("the elements exceed the decoded size") }
            return bytes.isEmpty ? .damaged("Snappy cannot read the data") : .trailing(bytes.count)
        } catch {
            return .truncated
        }
    }

    /// Reads one element.
    ///
    /// - Returns: How many bytes it results in, and for a copy how far back they are.
    private static func readElement(from bytes: inout ArraySlice<UInt8>) throws -> (count: Int, offset: Int?) {
        let tag = try Int(self.readNumber(from: &bytes, width: 1))
        switch tag & 3 {
        case 0:
            // Lengths over 60 follow the tag in one to four bytes.
            let short = tag >> 2
            let count = try (short < 60 ? short : self.readNumber(from: &bytes, width: short - 59)) + 1
            guard count <= bytes.count else { throw CompressionError.truncated }
            bytes.removeFirst(count)
            return (count, nil)
        case 1: return try ((tag >> 2) & 7 + 4, (tag >> 5) << 8 | self.readNumber(from: &bytes, width: 1))
        case 2: return try (tag >> 2 + 1, self.readNumber(from: &bytes, width: 2))
        default: return try (tag >> 2 + 1, self.readNumber(from: &bytes, width: 4))
        }
    }

    /// Reads a number whose lowest byte is first.
    private static func readNumber(from bytes: inout ArraySlice<UInt8>, width: Int) throws -> Int {
        guard bytes.count >= width else { throw CompressionError.truncated }
        let number = bytes.prefix(width).reversed().reduce(0) { $0 << 8 | Int($1) }
        bytes.removeFirst(width)
        return number
    }
}
#endif
