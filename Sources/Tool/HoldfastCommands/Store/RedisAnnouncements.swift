// SPDX-License-Identifier: Apache-2.0

import HoldfastCache
import HoldfastCore
import HoldfastRedisCache
import HoldfastRedisClient

/// Both buses on Redis: services use the channel or the stream, and an operator need not know which.
struct RedisAnnouncements: CacheBus {
    private let channel: RedisCacheBus
    private let stream: RedisStreamBus

    init(_ connection: RedisCacheConnection) {
        self.channel = RedisCacheBus(connection)
        self.stream = RedisStreamBus(connection, createsStream: false)
    }

    func run() async throws { try await self.channel.run() }

    func publish(_ message: [UInt8]) async throws {
        try await self.channel.publish(message)
        do {
            try await self.stream.publish(message)
        } catch let error as CacheError where error.code == .tierRefused {
            // A user who may not write streams belongs to services that use none.
            guard (error.underlying as? LockError)?.isLastingRefusal == true else { throw error }
        }
    }

    func subscribe(_ onEvent: @escaping @Sendable (CacheBusEvent) -> Void) -> SignalSubscription {
        self.channel.subscribe(onEvent)
    }
}
