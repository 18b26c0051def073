// SPDX-License-Identifier: Apache-2.0

public import HoldfastCore
import HoldfastRedisClient

extension RedisLockStore: RateLimitingStore {
    private static let rateLimit = RedisScript(
        String(decoding: PackageResources.rate_limit_lua, as: UTF8.self),
        keys: 1,
        arguments: 2
    )

    /// Takes permits of a rate limit by the clock of the server; see ``RateLimitingStore/takePermits(_:of:within:)``.
    ///
    /// Takes one round trip. The key `hf:{x}:r` expires as soon as all permits are free. Grants wait for the replicas
    /// that ``RedisConfiguration/replicas`` requires; permits do not.
    ///
    /// - Parameters:
    ///   - permits: The number of permits, 0 to ``RateLimit/capacity``.
    ///   - resource: The name.
    ///   - limit: The limit.
    /// - Returns: The decision.
    /// - Throws: ``LockError``; it is unknown then whether the permits were taken.
    public func takePermits(
        _ permits: Int,
        of resource: Resource,
        within limit: RateLimit
    ) async throws -> RateLimitDecision {
        try limit.check(permits)
        let key = "hf:{\(self.configuration.prefix)\(resource.name)}:r"
        let command = RedisCommand(destination: .slot(RedisSlot(of: key))) { encoder, isKnown in
            Self.rateLimit.begin(&encoder, keys: 1, arguments: 2, isKnown: isKnown)
            encoder.part(key)
            encoder.part(Int64(permits) * limit.intervalNanoseconds)
            encoder.part(limit.recoveryNanoseconds)
        } read: { answer throws(LockError) in
            let parts = try ScriptReplies.elements(answer.reply, atLeast: 2)
            return limit.decision(
                on: permits,
                isAllowed: try ScriptReplies.number(parts[0]) == 1,
                used: try ScriptReplies.number(parts[1])
            )
        }
        return try await self.client.run(command)
    }
}
