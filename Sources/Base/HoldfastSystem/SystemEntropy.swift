// SPDX-License-Identifier: Apache-2.0

/// Random bytes from the operating system, fit for keys and nonces.
///
/// `SystemRandomNumberGenerator` has the same source, but makes a system call on Linux for every 8 bytes.
package enum SystemEntropy {
    /// Returns random integers; `nil` if the system has none.
    package static func words(_ count: Int) -> [UInt64]? {
        var words = [UInt64](repeating: 0, count: count)
        return words.withUnsafeMutableBytes(Self.fill) ? words : nil
    }

    /// Returns random bytes; `nil` if the system has none.
    package static func bytes(_ count: Int) -> [UInt8]? {
        var bytes = [UInt8](repeating: 0, count: count)
        return bytes.withUnsafeMutableBytes(Self.fill) ? bytes : nil
    }

    private static func fill(_ buffer: UnsafeMutableRawBufferPointer) -> Bool {
        guard let start = buffer.baseAddress else { return true }
        #if canImport(Darwin)
        arc4random_buf(start, buffer.count)
        return true
        #else
        let maximumPerCall = 256
        return stride(from: 0, to: buffer.count, by: maximumPerCall).allSatisfy { offset in
            getentropy(start + offset, min(maximumPerCall, buffer.count - offset)) == 0
        }
        #endif
    }
}
