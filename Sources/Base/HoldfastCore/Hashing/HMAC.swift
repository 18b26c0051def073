// SPDX-License-Identifier: Apache-2.0

/// A message authentication code (RFC 2104).
package enum HMAC {
    /// Computes a code.
    ///
    /// - Parameters:
    ///   - message: The message.
    ///   - secret: The secret.
    ///   - hash: A hash function whose blocks have 64 bytes, such as `SHA256.hash`.
    /// - Returns: As many bytes as the hash function returns.
    package static func code(of message: [UInt8], secret: [UInt8], hash: ([UInt8]) -> [UInt8]) -> [UInt8] {
        var key = secret.count > DigestBlocks.length ? hash(secret) : secret
        key += [UInt8](repeating: 0, count: DigestBlocks.length - key.count)
        return hash(key.map { $0 ^ 0x5C } + hash(key.map { $0 ^ 0x36 } + message))
    }
}
