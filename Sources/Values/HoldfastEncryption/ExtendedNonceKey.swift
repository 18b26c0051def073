// SPDX-License-Identifier: Apache-2.0

#if Encryption
// The keys of swift-crypto 3 are immutable, but not marked as Sendable.
@preconcurrency import Crypto
import HoldfastSystem
import HoldfastCore
import _CryptoExtras

/// A key of XAES-256-GCM, from which each nonce derives a key for AES-256-GCM.
///
/// The derivation is a key derivation function of NIST SP 800-108 with AES-CMAC. Its inputs are single blocks, so that
/// each CMAC is one call of AES. The names are those of c2sp.org/XAES-256-GCM.
struct ExtendedNonceKey: Sendable {
    let key: SymmetricKey
    /// The subkey of CMAC that is combined with a complete last block.
    private let k1: SplitUInt128

    init(_ key: SymmetricKey) throws {
        let l = try Self.encrypted(0, with: key)
        self.key = key
        self.k1 = SplitUInt128(l << 1 ^ (l >> 127 == 0 ? 0 : 0b1000_0111))
    }

    /// The key for AES-256-GCM that belongs to the first 12 bytes of a nonce.
    func derivedKey(for nonce: ArraySlice<UInt8>) throws -> SymmetricKey {
        let start = nonce.prefix(EncryptionAlgorithm.shortNonceLength).reduce(0 as UInt128) { $0 << 8 | UInt128($1) }
        // A counter of 16 bits, the letter X and a zero byte stand before the nonce.
        let m1 = 0x0001_5800 << 96 | start
        let m2 = 0x0002_5800 << 96 | start
        let halves = (
            try Self.encrypted(m1 ^ self.k1.value, with: self.key).bigEndian,
            try Self.encrypted(m2 ^ self.k1.value, with: self.key).bigEndian
        )
        return withUnsafeBytes(of: halves) { SymmetricKey(data: $0) }
    }

    /// Encrypts one block with AES-256.
    private static func encrypted(_ block: UInt128, with key: SymmetricKey) throws -> UInt128 {
        var bytes = block.bigEndian
        try withUnsafeMutableBytes(of: &bytes) { buffer in
            var buffer = buffer
            try AES.permute(&buffer, key: key)
        }
        return UInt128(bigEndian: bytes)
    }
}
#endif
