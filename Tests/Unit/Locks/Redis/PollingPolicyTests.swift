// SPDX-License-Identifier: Apache-2.0

import HoldfastCore
import HoldfastRedisClient
import Testing

@Suite("When callers poll")
struct PollingPolicyTests {
    /// Returns how often a connection becomes idle until its socket is lent.
    private func pause(of policy: inout PollingPolicy) -> Int {
        var count = 1
        while !policy.becameIdle() { count += 1 }
        return count
    }

    @Test
    func `each failure doubles the pause, up to a limit`() {
        var policy = PollingPolicy()
        var pauses: [Int] = []
        for _ in 0..<6 {
            pauses.append(self.pause(of: &policy))
            policy.failed()
        }
        #expect(pauses == [16, 32, 64, 128, 128, 128])
    }

    @Test
    func `a rare failure costs little, even after a long time without success`() {
        var policy = PollingPolicy()
        for _ in 0..<100 { policy.failed() }
        for _ in 0..<50 { _ = policy.answered(isQuick: true) }
        policy.failed()
        #expect(self.pause(of: &policy) == 2)
    }

    @Test
    func `slow replies end a loan only if no quick one comes between them`() {
        var policy = PollingPolicy()
        let slow = Array(repeating: false, count: PollingPolicy.slowRepliesInARow - 1)
        let goesOn = (slow + [true] + slow + [false]).map { policy.answered(isQuick: $0) }
        #expect(goesOn.firstIndex(of: false) == goesOn.count - 1)
        policy.failed()
        let beginsAnew = policy.answered(isQuick: false)
        #expect(beginsAnew)
    }

    @Test
    func `settings and a single processor turn polling off`() throws {
        func polls(_ url: String, processors: Int = 2) throws -> Bool {
            ReplyPoller(for: try RedisConfiguration(url: url), processors: processors) != nil
        }
        #expect(try polls("redis://h") && polls("redis://h?poll=auto") && polls("redis+unix:///run/redis.sock"))
        #expect(try !polls("redis://h", processors: 1))
        for url in ["redis://h?poll=off", "redis://h?executor=loop", "rediss://h"] {
            #expect(try !polls(url), "\(url)")
        }
        let error = #expect(throws: LockError.self) { try polls("redis://h?poll=yes") }
        #expect(error?.message.contains("poll is either auto or off") == true)
    }
}
