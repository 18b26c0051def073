// SPDX-License-Identifier: Apache-2.0

package import HoldfastCore
import HoldfastRedisClient
import HoldfastTiers

/// Converts errors of the Redis client to errors of a cache.
enum CacheFailure {
    /// Returns the error to throw to the caller.
    ///
    /// If an ACL rule is missing, the message names it.
    ///
    /// - Parameters:
    ///   - error: The error of the client.
    ///   - prefix: The prefix of the cache's keys, for calls that use keys.
    ///   - channel: The channel of the bus, for calls that use the bus.
    /// - Returns: The error of the cache.
    static func error(_ error: LockError, prefix: String? = nil, channel: String? = nil) -> CacheError {
        if let converted = error.underlying as? CacheError { return converted }
        if let line = error.underlying as? RedisErrorLine, let missingPermission = line.missingPermission {
            let missing =
                switch missingPermission {
                case .key: "may not touch the cache's keys; permit ~\(CacheKeys.literal(prefix ?? ""))*"
                case .channel: "may not use the channel of the cache's bus; permit &\(CacheKeys.literal(channel ?? ""))"
                case .scriptCommand: "may not run a command of the cache's scripts; see ACL LOG on the server for which"
                case .command(let command): "may not run \(command); permit +\(command)"
                }
            return CacheError(
                .tierRefused,
                "the Redis user \(missing) (\(CacheAdvice.permissions))",
                underlying: error
            )
        }
        if (error.underlying as? RedisErrorLine)?.kind == "OOM" {
            let message = "\(error.message); caches take at most nine tenths of it"
            return CacheError(.tierRefused, message, underlying: error)
        }
        if error.leavesTierUsable {
            return CacheError(.tierUnavailable, error.message, underlying: UnconfirmedChange())
        }
        if let change = error.underlying as? UnconfirmedChange {
            return CacheError(.tierUnavailable, error.message, underlying: change)
        }
        return CacheError(Self.code(error.code), error.message, underlying: error)
    }

    private static func code(_ code: LockError.Code) -> CacheError.Code {
        switch code {
        case .invalidArgument, .unsupported: .invalidArgument
        case .storeRefused, .storeCorrupted: .tierRefused
        default: .tierUnavailable
        }
    }

    /// The error for a reply that no Redis server sends.
    static let unreadable = LockError(
        .storeCorrupted,
        "the Redis server gave an unexpected reply; check that it is Redis and no proxy that changes replies"
    )
}

extension LockError {
    /// Whether the server answers, and only its replicas or Sentinels do not, so that other calls can go on.
    package var leavesTierUsable: Bool {
        self.underlying is ReplicaBacklog || self.underlying is MasterDoubt
            || (self.underlying as? RedisErrorLine)?.lacksReplicas == true
    }
}

/// Runs calls of the Redis client and converts their errors to errors of a cache.
func withCacheErrors<Value>(
    prefix: String? = nil,
    channel: String? = nil,
    _ body: () async throws(LockError) -> Value
) async throws(CacheError) -> Value {
    do throws(LockError) {
        return try await body()
    } catch {
        throw CacheFailure.error(error, prefix: prefix, channel: channel)
    }
}
