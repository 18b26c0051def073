// SPDX-License-Identifier: Apache-2.0

import HoldfastCore
import HoldfastRedisClient
import HoldfastTiers

/// The Lua scripts of the cache, for operations that must be atomic.
///
/// Each file in `Scripts` describes the arguments and the reply of its script. The text and hash of a script are
/// computed at its first use.
package enum CacheScripts {
    /// The lines that check an `ExecutionWindow` against `now`, the server's time in µs.
    package static let window = text(PackageResources.window_lua)

    /// The limits that the scripts share with the Swift code.
    private static let constants = """
        local HIGHEST_VERSION, FURTHEST_AHEAD = \(CacheRecord.highestVersion), \(CacheRecord.furthestAhead)
        local LONGEST_HEAD, MAXIMUM_PREFIXES = \(CacheRecord.longestHead), \(CacheLimits.maximumPrefixes)
        local TOMBSTONE_TTL = \(CacheLimits.tombstoneTTL.millisecondsRoundedUp)
        local GENERATION_TTL = \(CacheLimits.markLife.millisecondsRoundedUp)
        local EPOCH = '\\0\(GenerationRecord.epochPrefix.dropFirst())'
        local MINIMUM = '\\0\(GenerationRecord.minimumPrefix.dropFirst())'

        """
    private static let common = constants + text(PackageResources.common_lua)
    private static let entry = text(PackageResources.entry_lua)
    private static let generations = text(PackageResources.generations_lua)
    private static let reserve = entry + text(PackageResources.reserve_lua)
    private static let claim = text(PackageResources.claim_lua)
    private static let change = common + window

    static let write = RedisScript(change + entry + claim + text(PackageResources.write_lua), keys: 2, arguments: 12)
    static let remove = RedisScript(change + entry + text(PackageResources.remove_lua), keys: 1, arguments: 3)
    static let discard = RedisScript(common + text(PackageResources.discard_lua), keys: 1, arguments: 1)
    static let peek = RedisScript(common + reserve + text(PackageResources.peek_lua), keys: 1, arguments: 3)
    static let readOrClaim = RedisScript(
        common + reserve + claim + text(PackageResources.read_or_claim_lua),
        keys: 3,
        arguments: 6
    )
    static let claims = RedisScript(common + claim + text(PackageResources.claims_lua), keys: 2, arguments: 2)
    static let invalidate = RedisScript(
        change + generations + text(PackageResources.invalidate_lua),
        keys: 2,
        arguments: 5
    )
    static let epoch = RedisScript(common + generations + text(PackageResources.epoch_lua), keys: 2, arguments: 2)
    static let tags = RedisScript(common + generations + text(PackageResources.tags_lua), keys: 4, arguments: 1)
    static let trim = RedisScript(common + generations + text(PackageResources.trim_lua), keys: 5, arguments: 2)
    static let append = RedisScript(text(PackageResources.append_lua), keys: 1, arguments: 7)

    /// Decides whether a restart has lost a change of sessions, and records a change.
    static let restore = RedisScript(common + text(PackageResources.restore_lua), keys: 1, arguments: 9)

    private static func text(_ file: [UInt8]) -> String { String(decoding: file, as: UTF8.self) }
}

extension RedisClient {
    /// Runs a script whose keys are in one slot.
    func run(_ script: RedisScript, keys: [String], arguments: [String]) async throws(LockError) -> RedisReply {
        try await self.send(to: .slot(RedisSlot(of: keys[0]))) { encoder, isKnown in
            script.begin(&encoder, keys: keys.count, arguments: arguments.count, isKnown: isKnown)
            for part in keys + arguments { encoder.part(part) }
        }.reply
    }
}
