// SPDX-License-Identifier: Apache-2.0

/// What a tier keeps about the write of an entry, to decide which conditional writes may replace it.
///
/// The rules are those of ``TierWrite/Condition/version(_:)``.
package struct EntryOrigin: Sendable, Hashable {
    /// The fencing token of the lock under which the value was loaded; 0 without one, and for a tombstone.
    package var token: UInt64
    /// The version on which the write was based; `nil` for a write without a condition.
    package var baseVersion: UInt64?

    /// Creates the origin of an entry.
    package init(token: UInt64, baseVersion: UInt64?) {
        self.token = token
        self.baseVersion = baseVersion
    }

    /// Returns the version on which a replacement of the entry is based.
    ///
    /// - Parameters:
    ///   - token: The fencing token of the writer.
    ///   - seen: The version that the writer has read.
    ///   - version: The version of the entry.
    /// - Returns: The base version, or `nil` if the writer must not replace the entry.
    package func baseVersionOfReplacement(token: UInt64, seen: UInt64, version: UInt64) -> UInt64? {
        let areBothHeld = self.token != 0 && token != 0
        if areBothHeld, self.token > token { return nil }
        if version == seen { return seen }
        guard areBothHeld, self.token < token, let baseVersion = self.baseVersion, baseVersion <= seen else {
            return nil
        }
        return baseVersion
    }
}
