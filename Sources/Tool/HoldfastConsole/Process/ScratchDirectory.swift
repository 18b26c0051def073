// SPDX-License-Identifier: Apache-2.0

import HoldfastSystem

/// A private temporary directory.
package enum ScratchDirectory {
    /// Creates a directory, runs work with it, and removes it with its content.
    package static func with<Result: Sendable>(
        _ work: (_ path: String) async throws -> Result
    ) async throws -> Result {
        let base = Environment.process["TMPDIR"].flatMap { $0.isEmpty ? nil : $0 } ?? "/tmp"
        var template = Array("\(base)/holdfast-XXXXXX".utf8CString)
        guard mkdtemp(&template) != nil else {
            throw CommandFailure(
                ExitStatus.unavailable,
                message: "cannot create a temporary directory in \(base): \(Errno.text)"
            )
        }
        let path = String(decoding: template.dropLast().map { UInt8(bitPattern: $0) }, as: UTF8.self)
        defer { Self.remove(path) }
        return try await work(path)
    }

    private static func remove(_ path: String) {
        for name in Self.entries(of: path) { Self.remove("\(path)/\(name)") }
        _ = HoldfastSystem.remove(path)
    }

    /// The names in a directory, without `.` and `..`; empty if the path is not a directory.
    ///
    /// Symbolic links are not followed.
    package static func entries(of path: String) -> [String] {
        guard let directory = try? FileDescriptor(opening: path, flags: O_RDONLY | O_DIRECTORY) else { return [] }
        return DirectoryListing.names(in: ".", at: directory.rawValue)
    }
}
