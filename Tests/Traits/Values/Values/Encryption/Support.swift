// SPDX-License-Identifier: Apache-2.0

#if Encryption
import HoldfastCache
import HoldfastSystem

@testable import HoldfastEncryption

/// Keys with fixed ids and secrets.
enum SampleKeys {
    /// The bytes 0 to 31, as base64 and in other forms.
    static let secret: [UInt8] = Array(0..<32)
    static let base64 = "AAECAwQFBgcICQoLDA0ODxAREhMUFRYXGBkaGxwdHh8="

    /// A key whose id and bytes follow from a number.
    static func key(_ number: UInt8, _ algorithm: EncryptionAlgorithm = .xaes256GCM) throws -> EncryptionKey {
        try EncryptionKey(id: 0x1F3A_9C00 + UInt32(number), algorithm: algorithm, bytes: (0..<32).map { $0 ^ number })
    }
}

/// Bytes as hexadecimal digits, and back.
enum Hex {
    static func text(_ bytes: some Sequence<UInt8>) -> String {
        bytes.map { ($0 < 16 ? "0" : "") + String($0, radix: 16) }.joined()
    }

    static func bytes(_ text: String) -> [UInt8] {
        let digits = text.compactMap { $0.hexDigitValue.map { UInt8($0) } }
        return stride(from: 0, to: digits.count - 1, by: 2).map { digits[$0] << 4 | digits[$0 + 1] }
    }
}

/// A file in a directory of its own, which is removed with the value.
final class TemporaryFile {
    let path: String
    private let directory: String

    init(_ bytes: some Sequence<UInt8>, name: String = "cache.keys", mode: mode_t = 0o600) {
        var template = Array("/tmp/holdfast-keys-XXXXXX".utf8CString)
        self.directory = template.withUnsafeMutableBufferPointer { buffer in
            buffer.baseAddress.flatMap { mkdtemp($0) }.map { String(cString: $0) } ?? ""
        }
        self.path = "\(self.directory)/\(name)"
        let descriptor = open(self.path, O_WRONLY | O_CREAT | O_EXCL, 0o600)
        let content = Array(bytes)
        _ = write(descriptor, content, content.count)
        fchmod(descriptor, mode)
        close(descriptor)
    }

    deinit {
        unlink(self.path)
        rmdir(self.directory)
    }
}
#endif
