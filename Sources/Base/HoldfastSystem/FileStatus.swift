// SPDX-License-Identifier: Apache-2.0

/// The members of `stat` whose names or types differ between systems, and its most common test.
extension stat {
    /// When the contents last changed.
    package var modified: timespec {
        #if canImport(Darwin)
        self.st_mtimespec
        #else
        self.st_mtim
        #endif
    }

    /// The device of the file system, whose number can be negative on Darwin.
    package var device: UInt64 { UInt64(truncatingIfNeeded: self.st_dev) }

    /// Whether this is a regular file, and not a directory, link, pipe, socket or device.
    package var isRegularFile: Bool { self.st_mode & S_IFMT == S_IFREG }
}
