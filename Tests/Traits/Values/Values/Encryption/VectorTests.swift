// SPDX-License-Identifier: Apache-2.0

#if Encryption
import Crypto
import HoldfastCache
import Testing

@testable import HoldfastEncryption

@Suite
struct VectorTests {
    private static func cipher(_ algorithm: EncryptionAlgorithm, key: [UInt8]) throws -> AuthenticatedCipher {
        try AuthenticatedCipher(algorithm, key: SymmetricKey(data: key))
    }

    /// c2sp.org/XAES-256-GCM, "Test vectors": the highest bit of L is 0 in the first, and 1 in the second.
    @Test(arguments: [
        (
            1, "", "c8612c9ed53fe43e8e005b828a1631a0bbcb6ab2f46514ec4f439fcfd0fa969b",
            "ce546ef63c9cc60765923609b33a9a1974e96e52daf2fcf7075e2271"
        ),
        (
            3, "c2sp.org/XAES-256-GCM", "e9c621d4cdd9b11b00a6427ad7e559aeedd66b3857646677748f8ca796cb3fd8",
            "986ec1832593df5443a179437fd083bf3fdb41abd740a21f71eb769d"
        ),
    ])
    func `XAES-256-GCM gives the bytes of its specification`(
        byte: UInt8,
        context: String,
        derived: String,
        sealed: String
    ) throws {
        let key = [UInt8](repeating: byte, count: 32)
        let nonce = Array("ABCDEFGHIJKLMNOPQRSTUVWX".utf8)
        let subkey = try ExtendedNonceKey(SymmetricKey(data: key)).derivedKey(for: nonce[...])
        #expect(subkey.withUnsafeBytes { Hex.text($0) } == derived)

        let cipher = try Self.cipher(.xaes256GCM, key: key)
        let text = Array("XAES-256-GCM".utf8)
        let value = try cipher.seal(text[...], nonce: nonce, authenticating: Array(context.utf8))
        #expect(Hex.text(value) == Hex.text(nonce) + sealed)
        #expect(try cipher.open(value[...], authenticating: Array(context.utf8)) == text)
    }

    /// c2sp.org/XAES-256-GCM, "Accumulated randomized tests".
    @Test
    func `10,000 random cases of XAES-256-GCM have the hash of its specification`() throws {
        var (input, hash) = (Shake128(), Shake128())
        for _ in 0..<10_000 {
            let cipher = try Self.cipher(.xaes256GCM, key: input.read(32))
            let nonce = input.read(24)
            let text = input.read(Int(input.read(1)[0]))
            let context = input.read(Int(input.read(1)[0]))
            let value = try cipher.seal(text[...], nonce: nonce, authenticating: context)
            hash.write(Array(value.dropFirst(nonce.count)))
        }
        #expect(Hex.text(hash.read(32)) == "e6b9edf2df6cec60c8cbd864e2211b597fb69a529160cd040d56c0c210081939")
    }

    /// Test case 14 of "The Galois/Counter Mode of Operation" by McGrew and Viega.
    @Test
    func `AES-256-GCM gives the bytes of its specification`() throws {
        let cipher = try Self.cipher(.aes256GCM, key: [UInt8](repeating: 0, count: 32))
        let nonce = [UInt8](repeating: 0, count: 12)
        let value = try cipher.seal([UInt8](repeating: 0, count: 16)[...], nonce: nonce, authenticating: [])
        #expect(Hex.text(value.dropFirst(12)) == "cea7403d4d606b6e074ec5d3baf39d18d0d1c8a799996bf0265b98b5d48ab919")
    }

    /// RFC 8439, section 2.8.2.
    @Test
    func `ChaCha20-Poly1305 gives the bytes of its specification`() throws {
        let text =
            "Ladies and Gentlemen of the class of '99: If I could offer you only one tip for the future, "
            + "sunscreen would be it."
        let cipher = try Self.cipher(.chaCha20Poly1305, key: Array(0x80...0x9F))
        let value = try cipher.seal(
            Array(text.utf8)[...],
            nonce: Hex.bytes("070000004041424344454647"),
            authenticating: Hex.bytes("50515253c0c1c2c3c4c5c6c7")
        )
        #expect(Hex.text(value.dropFirst(12).prefix(16)) == "d31a8d34648e60db7b86afbc53ef7ec2")
        #expect(Hex.text(value.suffix(16)) == "1ae10b594f09e26a7e902ecbd0600691")
    }
}
#endif
