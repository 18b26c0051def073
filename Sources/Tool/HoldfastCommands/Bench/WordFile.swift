// SPDX-License-Identifier: Apache-2.0

import HoldfastConsole
import HoldfastSystem

/// Files of 64-bit numbers, with which processes on one machine exchange their logs.
package enum WordFile {
    /// Writes numbers to a new file.
    ///
    /// - Throws: ``CommandFailure``.
    package static func write(_ words: [Int64], to path: String) throws {
        do {
            let file = try FileDescriptor(opening: path, flags: O_WRONLY | O_CREAT | O_TRUNC, followsLinks: true)
            try words.withUnsafeBytes { try file.write($0) }
        } catch let error as FileError {
            throw Self.failure(error, to: "write", path: path)
        }
    }

    /// Reads all numbers of a file.
    ///
    /// - Throws: ``CommandFailure``.
    package static func read(_ path: String) throws -> [Int64] {
        do {
            let bytes = try FileDescriptor(opening: path, flags: O_RDONLY, followsLinks: true).readAll(limit: .max)
            return bytes.withUnsafeBytes { Array($0.bindMemory(to: Int64.self)) }
        } catch {
            throw Self.failure(error, to: "read", path: path)
        }
    }

    private static func failure(_ error: FileError, to verb: String, path: String) -> CommandFailure {
        CommandFailure(ExitStatus.unavailable, message: "cannot \(verb) \(TerminalText.escaped(path)): \(error.reason)")
    }
}
