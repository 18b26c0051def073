// SPDX-License-Identifier: Apache-2.0

package import HoldfastCache
import HoldfastCore
import HoldfastRedisClient

/// The second read of a load, in the pipeline of the request for its lock.
extension RedisCacheTier: RecheckingTier {
    private struct Recheck: TierRecheck {
        let seen: UInt64
        let command: FollowingCommand

        var companion: RequestCompanion { RequestCompanion(self.command) }

        /// Any other reply, such as an error or a new entry, is left to a whole read.
        var version: UInt64? {
            guard case .string(let bytes)? = self.command.reply, let record = CacheRecord(bytes) else { return nil }
            if self.seen == 0, case .placeholder = record.kind { return record.version }
            return record.version == self.seen ? self.seen : nil
        }
    }

    /// Reserves the key, and reads only the head of its entry.
    package func recheck(of key: String, in namespace: String, seen: UInt64, for purpose: TierReadPurpose)
        -> any TierRecheck
    {
        let (key, minimum) = (self.keys(namespace).entry(key), self.losses.minimum(in: namespace))
        let command = FollowingCommand(for: self.client) { encoder in
            let arguments = Self.peekArguments(for: purpose, upTo: CacheRecord.longestHead - 1, minimum: minimum)
            CacheScripts.peek.begin(&encoder, keys: 1, arguments: arguments.count, isKnown: true)
            for part in [key] + arguments { encoder.part(part) }
        }
        return Recheck(seen: seen, command: command)
    }
}
