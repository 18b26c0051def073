// SPDX-License-Identifier: Apache-2.0

/// What MD5, SHA-1 and SHA-256 have in common: padded blocks of 64 bytes and sums of 32 bits.
enum DigestBlocks {
    /// The length of a block in bytes.
    private static let length = 64

    /// Calls a function with each block of a padded message, as 16 words.
    static func forEach(
        in message: some Sequence<UInt8>,
        isBigEndian: Bool,
        _ body: (_ words: inout [UInt32]) -> Void
    ) {
        var bytes = Array(message)
        let bits = UInt64(bytes.count) * 8
        bytes.append(0x80)
        while bytes.count % Self.length != Self.length - 8 { bytes.append(0) }
        for index in 0..<8 {
            bytes.append(UInt8(truncatingIfNeeded: bits >> UInt64(8 * (isBigEndian ? 7 - index : index))))
        }
        // Room for the words that the SHA functions derive from a block.
        var words: [UInt32] = []
        words.reserveCapacity(80)
        for start in stride(from: 0, to: bytes.count, by: Self.length) {
            words.removeAll(keepingCapacity: true)
            for index in stride(from: start, to: start + Self.length, by: 4) {
                let (first, second) = (UInt32(bytes[index]), UInt32(bytes[index + 1]))
                let (third, fourth) = (UInt32(bytes[index + 2]), UInt32(bytes[index + 3]))
                words.append(
                    isBigEndian
                        ? first << 24 | second << 16 | third << 8 | fourth
                        : fourth << 24 | third << 16 | second << 8 | first
                )
            }
            body(&words)
        }
    }

    /// Returns the bytes of words, the highest first.
    static func bytes(of words: [UInt32]) -> [UInt8] {
        words.flatMap { word in (0..<4).map { UInt8(truncatingIfNeeded: word >> UInt32(8 * (3 - $0))) } }
    }
}

extension UInt32 {
    /// The word with its bits moved in a circle to the left.
    func rotated(by count: UInt32) -> UInt32 { self << count | self >> (32 - count) }
}
