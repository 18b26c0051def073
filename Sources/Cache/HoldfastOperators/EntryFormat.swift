// SPDX-License-Identifier: Apache-2.0

package import HoldfastCache

/// The settings of a cache that an entry must match for its services to use it.
///
/// Compression is none of them: every service reads a value that is not compressed.
package struct EntryFormat: Sendable {
    /// The id of the codec.
    package var codec = JSONCacheCodec<String>().id
    /// The schema version.
    package var schema: UInt32 = 0
    /// The keys; `nil` for values in clear.
    package var encryption: (any CacheEncryption)?

    /// Creates the format of a cache without settings.
    package init() {}
}
