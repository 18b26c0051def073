// SPDX-License-Identifier: Apache-2.0

public import HoldfastTiers

/// The settings of a ``FileCacheTier``.
public struct FileCacheConfiguration: Sendable, Hashable {
    /// The smallest ``maximumSize``.
    public static let minimumSize = 1 << 20

    /// The directory, which only this program should use.
    ///
    /// It is created if it is missing, with access for this user only. All processes with the same directory share their
    /// entries.
    public var directory: String
    /// The size that all entries may have together, in bytes; 1 GiB by default.
    ///
    /// Beyond it, the entries that were not read for the longest time are removed. All processes should have the same
    /// limit. A limit above two thirds of the file system counts as that.
    public var maximumSize = 1 << 30
    /// The size from which a value is kept in a file of its own, in bytes; 32 KiB by default.
    public var largeValue = 32 * 1024

    /// Creates settings.
    ///
    /// - Parameter directory: The directory; a relative path begins at the current working directory.
    public init(directory: String) { self.directory = directory }

    /// Validates the settings.
    ///
    /// - Throws: `CacheError` with code `invalidArgument`, which names the setting.
    public func check() throws(CacheError) {
        guard !self.directory.isEmpty, !self.directory.contains("\0") else {
            throw CacheError(.invalidArgument, "the directory of the file cache is empty or contains a NUL")
        }
        guard self.maximumSize >= Self.minimumSize else {
            throw CacheError(
                .invalidArgument,
                "maximumSize of the file cache is \(self.maximumSize) bytes; the smallest is \(Self.minimumSize)"
            )
        }
        guard self.largeValue >= 1024 else {
            throw CacheError(.invalidArgument, "largeValue of the file cache is below 1024 bytes")
        }
    }
}
