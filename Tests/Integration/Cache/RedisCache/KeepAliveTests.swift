// SPDX-License-Identifier: Apache-2.0

#if os(Linux)
import Foundation
import HoldfastRedisCache
import HoldfastTestSupport
import HoldfastTesting
import RedisTestSupport
import Testing

@Suite("TCP keep-alive of Redis", .timeLimit(.minutes(5)))
struct KeepAliveTests {
    @Test(
        arguments: [("", 0...30), ("&keepalive=1h", 3000...3600), ("&keepalive=off", nil)]
            as [(String, ClosedRange<Int>?)]
    )
    func `the system probes a connection after the idle time of the URL`(setting: String, seconds: ClosedRange<Int>?)
        async throws
    {
        let server = try await RedisServer()
        let tier = try CacheEntry.tier(server.calm + setting)
        _ = try await tier.get("k")
        try await eventually {
            // The fields: number, local and remote address, state, queues, and the timer with its kind and time in 10 ms.
            let table = String(
                decoding: try FileHandle(forReadingFrom: URL(filePath: "/proc/net/tcp")).readToEnd() ?? Data(),
                as: UTF8.self
            )
            let sockets = table.split(separator: "\n").dropFirst().map { $0.split(separator: " ") }
            let own = sockets.first { $0[3] == "01" && UInt16($0[2].suffix(4), radix: 16) == server.port }
            guard let timer = own?[5].split(separator: ":").compactMap({ Int($0, radix: 16) }) else { return false }
            return seconds.map { timer[0] == 2 && $0.contains(timer[1] / 100) } ?? (timer[0] == 0)
        }
        withExtendedLifetime(tier) {}
    }
}
#endif
