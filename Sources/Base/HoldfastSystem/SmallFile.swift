// SPDX-License-Identifier: Apache-2.0

/// Functions that read small files of `/proc`.
///
/// It limits how much is read, which Foundation cannot.
package enum SmallFile {
    /// Returns the beginning of a file, or `nil` if it cannot be read.
    package static func text(_ path: String, limit: Int = 4096) -> String? {
        let bytes = try? FileDescriptor(opening: path, flags: O_RDONLY, followsLinks: true).read(count: limit)
        return bytes.map { String(decoding: $0, as: UTF8.self) }
    }

    /// Returns the target of a symbolic link, or `nil`.
    package static func link(_ path: String) -> String? {
        var bytes = [CChar](repeating: 0, count: 256)
        let count = readlink(path, &bytes, bytes.count)
        return count > 0 ? String(decoding: bytes.prefix(count).map { UInt8(bitPattern: $0) }, as: UTF8.self) : nil
    }
}
