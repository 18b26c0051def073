// SPDX-License-Identifier: Apache-2.0

import HoldfastCache
import HoldfastHazelcast
import HoldfastMemcached
import HoldfastNATS
import HoldfastSystem
import HoldfastTestSupport
import HoldfastTesting
import NIOCore
import Synchronization
import Testing
import TierTestSupport

@Suite(.timeLimit(.minutes(15)))
struct KeepAliveTests {
    private final class Channels: Sendable {
        let last = Mutex<(any Channel)?>(nil)
    }

    @Test(arguments: TierKind.allCases, ["", "&keepalive=7s", "&keepalive=off"])
    func `the socket has the keep-alive of the URL`(_ kind: TierKind, setting: String) async throws {
        let (url, channels) = (try await kind.shared.url() + setting, Channels())
        // The hook adds no handlers, and so only shows the channel.
        let keep: @Sendable (any Channel, String) -> Void = { channel, _ in channels.last.withLock { $0 = channel } }
        let tier: any CacheTier
        switch kind {
        case .memcached:
            var configuration = try MemcachedConfiguration(url: url)
            configuration.secure = keep
            tier = MemcachedTier(try MemcachedClient(configuration))
        case .nats:
            var configuration = try NATSConfiguration(url: url)
            configuration.secure = keep
            tier = try NATSCacheTier(configuration)
        case .hazelcast:
            var configuration = try HazelcastConfiguration(url: url)
            configuration.secure = keep
            tier = try HazelcastTier(configuration)
        }
        try await tier.run()
        defer { withExtendedLifetime(tier) {} }
        let channel = try #require(channels.last.withLock { $0 })
        let isOn = try await channel.getOption(.socketOption(.so_keepalive)).get() != 0
        #expect(isOn == !setting.hasSuffix("off"))
        guard isOn else { return }
        var values: [Int] = []
        for option in [TCP_KEEPIDLE, TCP_KEEPINTVL, TCP_KEEPCNT] {
            values.append(Int(try await channel.getOption(.tcpOption(.init(rawValue: option))).get()))
        }
        #expect(values == (setting.isEmpty ? [30, 10, 3] : [7, 7, 3]))
    }
}
