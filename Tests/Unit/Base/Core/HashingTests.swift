// SPDX-License-Identifier: Apache-2.0

import HoldfastCore
import Testing

@Suite("Hash functions")
struct HashingTests {
    /// Lengths around the end of a block, where the padding needs another one.
    @Test func `hashes of every length are those of Python's hashlib`() {
        var (md5, sha256): ([UInt8], [UInt8]) = ([], [])
        for length in 0..<130 {
            let message = [UInt8](repeating: UInt8(length), count: length)
            md5 = MD5.words(md5 + message).flatMap { withUnsafeBytes(of: $0.littleEndian) { Array($0) } }
            sha256 = SHA256.hash(sha256 + message)
        }
        #expect(Hex.text(of: md5) == "cc29288dd5c1563969d844c416935da9")
        #expect(Hex.text(of: sha256) == "41df27c34c22c1033cd14a1d0afb196f7e868e473dfa8bb399f876418e5fd0d7")
        #expect(SHA256.start(String(repeating: "a", count: 119).utf8) == 0x31EB_A51C_313A_5C08)
    }

    @Test func `SHA-1 gives the published values`() {
        #expect(SHA1.hex("") == "da39a3ee5e6b4b0d3255bfef95601890afd80709")
        #expect(SHA1.hex("abc") == "a9993e364706816aba3e25717850c26c9cd0d89d")
        let text = "abcdbcdecdefdefgefghfghighijhijkijkljklmklmnlmnomnopnopq"
        #expect(SHA1.hex(text) == "84983e441c3bd26ebaae4aa1f95129e5e54670f1")
    }

    @Test func `FNV-1a gives the published values`() {
        #expect(FNV1a.hash("".utf8) == 0xCBF2_9CE4_8422_2325)
        #expect(FNV1a.hash("foobar".utf8) == 0x8594_4171_F739_67E8)
    }
}
