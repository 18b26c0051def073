// SPDX-License-Identifier: Apache-2.0

/// Lists directories.
///
/// `FileManager` cannot list a directory by its descriptor.
package enum DirectoryListing {
    /// Returns the names in a directory except `.` and `..`; none if it cannot be read.
    ///
    /// - Parameters:
    ///   - path: The directory.
    ///   - parent: The open directory at which a relative path starts.
    /// - Returns: The names, in no particular order.
    package static func names(in path: String, at parent: Int32 = AT_FDCWD) -> [String] {
        let descriptor = openat(parent, path, O_RDONLY | O_DIRECTORY | O_CLOEXEC)
        guard descriptor >= 0 else { return [] }
        guard let directory = fdopendir(descriptor) else {
            close(descriptor)
            return []
        }
        defer { closedir(directory) }
        var names: [String] = []
        while let entry = readdir(directory) {
            // An entry ends with its name, so the whole array `d_name` must not be copied.
            let name = withUnsafePointer(to: &entry.pointee.d_name) {
                String(cString: UnsafeRawPointer($0).assumingMemoryBound(to: CChar.self))
            }
            if name != ".", name != ".." { names.append(name) }
        }
        return names
    }
}
