// SPDX-License-Identifier: Apache-2.0

import HoldfastCore

/// Shows that an entry in clear comes from a process with the keys of the cache.
///
/// While encryption is introduced, such a process still writes values in clear. The processes of the next step, which
/// use no other value in clear, accept them by this signature: the encryption of no bytes that authenticates the entry.
/// It follows the name of the writer, which programs without keys do not interpret.
extension Envelope {
    private static let separator: Character = "#"
    /// The part of the name of a writer that leaves room for a signature, in bytes.
    private static let longestSigner = 100

    /// Signs the entry, which must be complete.
    ///
    /// - Throws: The error of the encryption.
    package mutating func sign(for key: String, in namespace: String, with encryption: any CacheEncryption) throws {
        self.writer = String(decoding: self.writer.utf8.prefix(Self.longestSigner), as: UTF8.self)
        let sealed = try encryption.seal([], authenticating: self.signedBytes(for: key, in: namespace))
        var bytes: [UInt8] = []
        bytes.append(UInt64(sealed.keyID), width: 4)
        self.writer += " \(Self.separator)" + Hex.text(of: bytes + sealed.bytes)
    }

    /// Whether only a process with the keys of the cache can write such an entry: it is encrypted or has a signature.
    package var needsKeys: Bool {
        self.form?.keyID != nil || self.writer.contains(/[ ]#[0-9a-f]{8,}$/)
    }

    /// Whether the entry has a valid signature.
    package func isSigned(for key: String, in namespace: String, with encryption: any CacheEncryption) -> Bool {
        guard let separatorIndex = self.writer.lastIndex(of: Self.separator),
            let bytes = Hex.bytes(of: self.writer[separatorIndex...].dropFirst())
        else { return false }
        var reader = ByteReader(bytes[...])
        guard let keyID = reader.number(4) else { return false }
        var unsigned = self
        unsigned.writer = String(self.writer[..<separatorIndex].dropLast())
        let sealed = SealedValue(keyID: UInt32(keyID), bytes: reader.rest)
        return (try? encryption.open(sealed, authenticating: unsigned.signedBytes(for: key, in: namespace))) != nil
    }

    /// All bytes of the entry, after a prefix that no other authenticated data has.
    private func signedBytes(for key: String, in namespace: String) -> [UInt8] {
        let context = self.context(for: key, in: namespace, form: PackedForm())
        return Array("signature".utf8) + context + self.encoded(for: key, in: namespace)
    }
}
