// SPDX-License-Identifier: Apache-2.0

import HoldfastSystem
import HoldfastTiers

#if Encryption
import Crypto
#endif

/// The contents of a credentials file: the JWT of a user, and the NKey with which it signs the nonce of a server.
///
/// Errors quote neither the file nor its path, which may be the contents by mistake. The key exists only inside a
/// function, where `dump` does not find it.
struct NATSCredentials: Sendable {
    private typealias Sign = @Sendable (Data) throws -> Data

    private static let largestFile = 1 << 20
    private static let base32 = Array("ABCDEFGHIJKLMNOPQRSTUVWXYZ234567".utf8)

    let jwt: String
    private let sign: Sign

    /// Reads a file; a pipe is refused, so that this does not block.
    static func read(_ path: String) -> Result<NATSCredentials, CacheError> {
        let bytes: [UInt8]
        do throws(FileError) {
            bytes = try FileDescriptor(opening: path, flags: O_RDONLY | O_NONBLOCK, followsLinks: true)
                .readAll(limit: Self.largestFile)
        } catch {
            return .failure(Self.unusable(error.code == FileError.notRegular ? "it is no regular file" : error.reason))
        }
        return Result { () throws(CacheError) in try NATSCredentials(bytes) }
    }

    /// Reads the contents of a file.
    init(_ bytes: [UInt8]) throws(CacheError) {
        guard bytes.count <= Self.largestFile else { throw Self.unusable("it is larger than 1 MiB") }
        // Without all but visible ASCII, byte order marks, UTF-16, spaces and the kind of line end make no difference.
        let lines = bytes.split { $0 == 10 || $0 == 13 }
            .map { String(decoding: $0.filter { (0x21...0x7E).contains($0) }, as: UTF8.self) }
        self.jwt = try Self.section("NATS USER JWT", of: lines)
        guard self.jwt.hasPrefix("eyJ"), self.jwt.split(separator: ".").count == 3 else {
            throw Self.unusable("its JWT is damaged")
        }
        self.sign = try Self.signer(for: Self.key(inSeed: Self.section("USER NKEY SEED", of: lines)))
    }

    /// Returns the signature of a nonce, in Base64 for URLs without padding.
    func signature(of nonce: String) throws(CacheError) -> String {
        guard let signature = try? self.sign(Data(nonce.utf8)) else { throw Self.unusable("its key cannot sign") }
        return String(signature.base64EncodedString().prefix { $0 != "=" }.map { ["+": "-", "/": "_"][$0] ?? $0 })
    }

    /// Returns the text between the line that begins a section and the next line of dashes.
    private static func section(_ name: String, of lines: [String]) throws(CacheError) -> String {
        let start = "-BEGIN\(name.filter { $0 != " " })-"
        guard let index = lines.firstIndex(where: { $0.hasSuffix("--") && $0.contains(start) }) else {
            throw Self.unusable("it has no line -----BEGIN \(name)-----; make the file with `nsc generate creds`")
        }
        return lines[(index + 1)...].prefix { !$0.hasPrefix("---") }.joined()
    }

    /// Decodes a seed: in Base32, two bytes for its kind, 32 of an Ed25519 key, and their CRC-16 with the low byte first.
    private static func key(inSeed seed: String) throws(CacheError) -> [UInt8] {
        guard seed.hasPrefix("SU") else { throw Self.unusable("its seed is not that of a user, which begins with SU") }
        let digits = seed.utf8.compactMap(Self.base32.firstIndex)
        guard digits.count == 58, seed.utf8.count == 58 else {
            throw Self.unusable("its seed is damaged; a seed has 58 capital letters and digits")
        }
        let bytes = (0..<36).map { index in
            (8 * index..<8 * index + 8).reduce(UInt8(0)) { (byte, bit: Int) in
                let value: Int = digits[bit / 5] >> (4 - bit % 5)
                return byte << 1 | UInt8(value & 1)
            }
        }
        var checksum: UInt16 = 0
        for byte in bytes[..<34] {
            checksum ^= UInt16(byte) << 8
            for _ in 0..<8 { checksum = checksum & 0x8000 == 0 ? checksum << 1 : checksum << 1 ^ 0x1021 }
        }
        guard checksum == UInt16(bytes[35]) << 8 | UInt16(bytes[34]) else {
            throw Self.unusable("its seed is damaged; the checksum is wrong")
        }
        return Array(bytes[2..<34])
    }

    private static func signer(for key: [UInt8]) throws(CacheError) -> Sign {
        #if Encryption
        return { try Curve25519.Signing.PrivateKey(rawRepresentation: key).signature(for: $0) }
        #else
        throw Self.unusable("this build cannot sign; build with the package trait Encryption")
        #endif
    }

    private static func unusable(_ reason: String) -> CacheError {
        CacheError(.tierRefused, "the credentials file for NATS (creds=) cannot be used: \(reason)")
    }
}
