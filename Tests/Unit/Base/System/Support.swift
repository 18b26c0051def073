// SPDX-License-Identifier: Apache-2.0

import HoldfastSystem
import HoldfastTestSupport
import HoldfastTesting

/// A directory that is removed after the test.
final class Folder: Sendable {
    let path: String

    init() throws { self.path = try TemporaryDirectory.make(prefix: "hf-system-") }

    deinit { TemporaryDirectory.remove(self.path) }

    /// The path of a file in the directory.
    subscript(name: String) -> String { "\(self.path)/\(name)" }

    func write(_ bytes: some Collection<UInt8>, to name: String) throws {
        try FileDescriptor(opening: self[name], flags: O_WRONLY | O_CREAT | O_TRUNC).write(bytes)
    }

    /// The bytes of a file; `nil` if there is none.
    func read(_ name: String) throws -> [UInt8]? {
        guard let file = try FileDescriptor(ifExists: self[name], flags: O_RDONLY) else { return nil }
        return try file.readAll(limit: .max)
    }

    func status(of name: String) throws -> stat { try FileDescriptor(opening: self[name], flags: O_RDONLY).status() }
}
