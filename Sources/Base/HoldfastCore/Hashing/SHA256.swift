// SPDX-License-Identifier: Apache-2.0

/// The SHA-256 hash (FIPS 180-4), for the placement of keys and the names of items only.
///
/// It spares caches the compilation of BoringSSL. Hashes of tokens, signatures and the audit log come from swift-crypto.
package enum SHA256 {
    private static let constants: [UInt32] = [
        0x428A_2F98, 0x7137_4491, 0xB5C0_FBCF, 0xE9B5_DBA5, 0x3956_C25B, 0x59F1_11F1, 0x923F_82A4, 0xAB1C_5ED5,
        0xD807_AA98, 0x1283_5B01, 0x2431_85BE, 0x550C_7DC3, 0x72BE_5D74, 0x80DE_B1FE, 0x9BDC_06A7, 0xC19B_F174,
        0xE49B_69C1, 0xEFBE_4786, 0x0FC1_9DC6, 0x240C_A1CC, 0x2DE9_2C6F, 0x4A74_84AA, 0x5CB0_A9DC, 0x76F9_88DA,
        0x983E_5152, 0xA831_C66D, 0xB003_27C8, 0xBF59_7FC7, 0xC6E0_0BF3, 0xD5A7_9147, 0x06CA_6351, 0x1429_2967,
        0x27B7_0A85, 0x2E1B_2138, 0x4D2C_6DFC, 0x5338_0D13, 0x650A_7354, 0x766A_0ABB, 0x81C2_C92E, 0x9272_2C85,
        0xA2BF_E8A1, 0xA81A_664B, 0xC24B_8B70, 0xC76C_51A3, 0xD192_E819, 0xD699_0624, 0xF40E_3585, 0x106A_A070,
        0x19A4_C116, 0x1E37_6C08, 0x2748_774C, 0x34B0_BCB5, 0x391C_0CB3, 0x4ED8_AA4A, 0x5B9C_CA4F, 0x682E_6FF3,
        0x748F_82EE, 0x78A5_636F, 0x84C8_7814, 0x8CC7_0208, 0x90BE_FFFA, 0xA450_6CEB, 0xBEF9_A3F7, 0xC671_78F2,
    ]

    /// Returns the hash as 32 bytes.
    package static func hash(_ message: [UInt8]) -> [UInt8] {
        DigestBlocks.bytes(of: Self.words(message))
    }

    /// Returns the first 8 bytes of the hash as a number.
    package static func start(_ message: some Sequence<UInt8>) -> UInt64 {
        let words = Self.words(message)
        return UInt64(words[0]) << 32 | UInt64(words[1])
    }

    /// Returns the hash as eight big-endian words.
    package static func words(_ message: some Sequence<UInt8>) -> [UInt32] {
        var hash: [UInt32] = [
            0x6A09_E667, 0xBB67_AE85, 0x3C6E_F372, 0xA54F_F53A, 0x510E_527F, 0x9B05_688C, 0x1F83_D9AB, 0x5BE0_CD19,
        ]
        DigestBlocks.forEach(in: message, isBigEndian: true) { words in
            for step in 16..<64 {
                let (early, late) = (words[step - 15], words[step - 2])
                let first = early.rotated(by: 25) ^ early.rotated(by: 14) ^ early >> 3
                let second = late.rotated(by: 15) ^ late.rotated(by: 13) ^ late >> 10
                words.append(words[step - 16] &+ first &+ words[step - 7] &+ second)
            }
            var (a, b, c, d) = (hash[0], hash[1], hash[2], hash[3])
            var (e, f, g, h) = (hash[4], hash[5], hash[6], hash[7])
            for step in 0..<64 {
                let first = e.rotated(by: 26) ^ e.rotated(by: 21) ^ e.rotated(by: 7)
                let sum = h &+ first &+ (e & f ^ ~e & g) &+ Self.constants[step] &+ words[step]
                let second = a.rotated(by: 30) ^ a.rotated(by: 19) ^ a.rotated(by: 10)
                (h, g, f, e) = (g, f, e, d &+ sum)
                (d, c, b, a) = (c, b, a, sum &+ second &+ (a & b ^ a & c ^ b & c))
            }
            for (index, word) in [a, b, c, d, e, f, g, h].enumerated() { hash[index] &+= word }
        }
        return hash
    }
}
