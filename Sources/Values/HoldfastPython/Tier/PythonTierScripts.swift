// SPDX-License-Identifier: Apache-2.0

import HoldfastCore
import HoldfastRedisCache
import HoldfastRedisClient
import HoldfastTiers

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
    private static let entry = text(PackageResources.entry_lua)
    private static let change = common + CacheScripts.window

    static let read = RedisScript(common + entry + text(PackageResources.read_lua), keys: 2, arguments: 1)
    static let write = RedisScript(change + entry + text(PackageResources.write_lua), keys: 3, arguments: 11)
    static let remove = RedisScript(change + entry + text(PackageResources.remove_lua), keys: 2, arguments: 3)
    static let begin = RedisScript(common + text(PackageResources.begin_lua), keys: 1, arguments: 0)
    static let invalidate = RedisScript(change + text(PackageResources.invalidate_lua), keys: 1, arguments: 5)
    static let delete = RedisScript(change + text(PackageResources.delete_lua), keys: 1, arguments: 2)

    private static func text(_ file: [UInt8]) -> String { String(decoding: file, as: UTF8.self) }
}
