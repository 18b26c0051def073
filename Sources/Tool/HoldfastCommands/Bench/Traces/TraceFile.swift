// SPDX-License-Identifier: Apache-2.0

import HoldfastConsole
import HoldfastSystem

/// A file of keys as 32-bit little-endian numbers.
package enum TraceFile {
    /// Reads the keys.
    ///
    /// - Parameter path: The file.
    /// - Returns: The keys, at least one.
    /// - Throws: ``CommandFailure`` if the file cannot be read or has another format.
    package static func keys(of path: String) throws -> [UInt32] {
        let bytes: [UInt8]
        do {
            bytes = try FileDescriptor(opening: path, flags: O_RDONLY, followsLinks: true).readAll(limit: .max)
        } catch {
            throw CommandFailure(error, to: "read", name: path)
        }
        guard !bytes.isEmpty, bytes.count.isMultiple(of: 4) else {
            throw CommandFailure(ExitStatus.configuration, message: "\(path) is not a list of keys of 32 bits each")
        }
        return stride(from: 0, to: bytes.count, by: 4).map { offset in
            (0..<4).reduce(UInt32(0)) { $0 | UInt32(bytes[offset + $1]) << UInt32(8 * $1) }
        }
    }
}
