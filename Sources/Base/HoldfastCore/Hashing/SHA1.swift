// SPDX-License-Identifier: Apache-2.0

/// The SHA-1 hash (FIPS 180-4), by which Redis identifies scripts.
///
/// Do not use it for security.
///
/// swift-crypto would add over a minute to every first build.
package enum SHA1 {
    /// Hashes a string.
    ///
    /// - Parameter text: The text.
    /// - Returns: Forty lower-case hexadecimal digits.
    package static func hex(_ text: String) -> String {
        Hex.text(of: DigestBlocks.bytes(of: Self.words(text.utf8)))
    }

    /// Hashes bytes.
    ///
    /// - Parameter bytes: The bytes.
    /// - Returns: The first 32 bits of the hash, which are its first eight hexadecimal digits.
    package static func start(_ bytes: ArraySlice<UInt8>) -> UInt32 { Self.words(bytes)[0] }

    private static func words(_ message: some Sequence<UInt8>) -> [UInt32] {
        var hash: [UInt32] = [0x6745_2301, 0xEFCD_AB89, 0x98BA_DCFE, 0x1032_5476, 0xC3D2_E1F0]
        DigestBlocks.forEach(in: message, isBigEndian: true) { words in
            for step in 16..<80 {
                let mixed = words[step - 3] ^ words[step - 8] ^ words[step - 14] ^ words[step - 16]
                words.append(mixed.rotated(by: 1))
            }
            var (a, b, c, d, e) = (hash[0], hash[1], hash[2], hash[3], hash[4])
            for (step, word) in words.enumerated() {
                let (mixed, constant): (UInt32, UInt32) =
                    switch step {
                    case 0..<20: (b & c | ~b & d, 0x5A82_7999)
                    case 20..<40: (b ^ c ^ d, 0x6ED9_EBA1)
                    case 40..<60: (b & c | b & d | c & d, 0x8F1B_BCDC)
                    default: (b ^ c ^ d, 0xCA62_C1D6)
                    }
                let sum = a.rotated(by: 5) &+ mixed &+ e &+ constant &+ word
                (e, d, c, b, a) = (d, c, b.rotated(by: 30), a, sum)
            }
            hash[0] &+= a
            hash[1] &+= b
            hash[2] &+= c
            hash[3] &+= d
            hash[4] &+= e
        }
        return hash
    }
}
