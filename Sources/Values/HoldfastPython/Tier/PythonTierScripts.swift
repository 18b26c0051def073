// SPDX-License-Identifier: Apache-2.0

import HoldfastCache
import HoldfastCore
import HoldfastRedisClient

/// The Lua scripts of the tier, for operations that must be atomic.
///
/// Each file in `Scripts` describes the arguments and the reply of its script.
enum PythonTierScripts {
    /// The limits that the scripts share with the Swift code.
    private static let constants = """
        local MAXIMUM_VALUE, MAXIMUM_PREFIXES = \(PythonCacheTier.maximumValue), \(CacheLimits.maximumPrefixes)
        local TOMBSTONE_TTL = \(CacheLimits.tombstoneTTL.millisecondsRoundedUp)
        local GENERATION_TTL = \(CacheLimits.markLife.millisecondsRoundedUp)

        """
    private static let common = constants + text(PackageResources.common_lua)
    private static let entry = common + text(PackageResources.entry_lua)

    static let read = RedisScript(entry + text(PackageResources.read_lua), keys: 2, arguments: 1)
    static let write = RedisScript(entry + text(PackageResources.write_lua), keys: 3, arguments: 7)
    static let remove = RedisScript(entry + text(PackageResources.remove_lua), keys: 2, arguments: 1)
    static let begin = RedisScript(common + text(PackageResources.begin_lua), keys: 1, arguments: 0)
    static let invalidate = RedisScript(common + text(PackageResources.invalidate_lua), keys: 1, arguments: 3)

    private static func text(_ file: [UInt8]) -> String { String(decoding: file, as: UTF8.self) }
}
