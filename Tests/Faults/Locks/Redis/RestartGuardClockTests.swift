// SPDX-License-Identifier: Apache-2.0

import HoldfastCore
import HoldfastRedis
import HoldfastTestSupport
import HoldfastTesting
import RedisTestSupport
import Testing

/// Servers that restart under a holder and whose wall clocks jump ahead: what they say of their age is wrong.
@Suite("Clock jumps of servers that restart", .fault, .timeLimit(.minutes(5)), .serialized)
struct RestartGuardClockTests {
    private static let lease: Duration = .seconds(3)

    private func store(_ ports: [UInt16]) throws -> RedisQuorumLockStore {
        var configuration = RedisQuorumConfiguration(servers: ports.map { RedisConfiguration(port: Int($0)) })
        configuration.restartGuard = Self.lease
        return try RedisQuorumLockStore(configuration: configuration)
    }

    /// Who was there before knows that it is another process; who comes later sees whose clock is ahead.
    @Test(.row("R3", "R6"), arguments: ["one clock, seen before", "two clocks, seen before", "one clock, never seen"])
    func `a restarted server does not count before the guard time is over, even if its clock jumps ahead`(how: String)
        async throws
    {
        var servers: [RedisServer] = []
        for _ in 0..<3 { servers.append(try await RedisServer(hasOwnClock: true)) }
        let ports = servers.map(\.port)
        // The holder does not reach the third: it has a bare majority.
        let a = try self.store(Array(ports.prefix(2)) + [try SparePort.reserve()])
        let seen = try self.store(ports)
        try await eventually("the servers never count") {
            let probe = Make.request("probe", lease: Self.lease, contention: .fail)
            defer { Task { _ = try? await seen.release(probe.key) } }
            return (try? await seen.acquire(probe).token) != nil
        }
        let held = Make.request("x", lease: Self.lease)
        var sent = ContinuousClock.now
        try await eventually("the servers never count") {
            sent = .now
            return (try? await a.acquire(held).token) != nil
        }
        try await servers[1].restart()
        for server in servers[1...(how.hasPrefix("two") ? 2 : 1)] { try server.setClock(ahead: .seconds(3600)) }
        let b = try how.hasSuffix("never seen") ? self.store(ports) : seen
        let deadline = sent.advanced(by: Self.lease - .milliseconds(50))
        var answers = 0
        while ContinuousClock.now < deadline {
            let reply = try? await b.acquire(Make.request("x", lease: Self.lease, contention: .fail))
            guard ContinuousClock.now < deadline else { break }
            if reply != nil { answers += 1 }
            #expect(reply?.token == nil, "two hold the lock")
            try await Task.sleep(for: .milliseconds(50))
        }
        #expect(answers > 0, "the machine is too slow for this test")
        try await eventually("it never counts") {
            (try? await b.acquire(Make.request("y", lease: Self.lease, contention: .fail)).token) != nil
        }
    }
}
