// SPDX-License-Identifier: Apache-2.0

/// The members of `stat` whose names or types differ between systems.
extension stat {
    /// When the contents last changed.
    package var modified: timespec {
        #if canImport(Darwin)
        self.st_mtimespec
        #else
        self.st_mtim
        #endif
    }

    /// The device of the file system. Darwin's number can be negative.
    package var device: UInt64 { UInt64(truncatingIfNeeded: self.st_dev) }
}
