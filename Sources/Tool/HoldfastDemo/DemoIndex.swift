// SPDX-License-Identifier: Apache-2.0

import HoldfastConsole
import HoldfastSystem

/// The value that the demo caches: an index of the files in a directory, with their sizes and numbers of lines.
package enum DemoIndex {
    /// The maximum number of files.
    private static let maximumFiles = 2000

    /// Reads the files, and describes them with a line for each and a total.
    ///
    /// - Parameters:
    ///   - directory: The directory.
    ///   - pace: Called after each file, to slow the work down.
    /// - Returns: The index.
    package static func build(of directory: String, pace: (_ done: Int, _ total: Int) async -> Void) async -> String {
        var paths: [String] = []
        Self.collect(directory, into: &paths)
        paths.sort()
        var (text, sum, lines) = ("", 0, 0)
        for (index, path) in paths.enumerated() {
            if let bytes = try? FileDescriptor(opening: path, flags: O_RDONLY).readAll(limit: .max) {
                let count = bytes.reduce(0) { $1 == UInt8(ascii: "\n") ? $0 + 1 : $0 }
                text += "\(path) \(bytes.count) \(count)\n"
                sum += bytes.count
                lines += count
            }
            await pace(index + 1, paths.count)
        }
        return "\(paths.count) files, \(sum) bytes, \(lines) lines\n\(text)"
    }

    private static func collect(_ directory: String, into paths: inout [String]) {
        for name in ScratchDirectory.entries(of: directory) where !name.hasPrefix(".") {
            guard paths.count < Self.maximumFiles else { return }
            let path = "\(directory)/\(name)"
            var status = stat()
            guard lstat(path, &status) == 0 else { continue }
            if status.st_mode & S_IFMT == S_IFDIR { Self.collect(path, into: &paths) }
            if status.isRegularFile { paths.append(path) }
        }
    }
}
