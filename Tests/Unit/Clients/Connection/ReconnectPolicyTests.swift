// SPDX-License-Identifier: Apache-2.0

import HoldfastConnection
import HoldfastCore
import Testing

@Suite struct ReconnectPolicyTests {
    private let pauses = RetrySchedule(base: .milliseconds(10), cap: .seconds(1))

    @Test func `servers are tried in turn, and share the timeout in the first round`() {
        var policy = ReconnectPolicy(servers: 3, timeout: .seconds(3), pauses: self.pauses)
        let attempts = (0..<6).map { _ in policy.nextAttempt() }
        let servers = attempts.map(\.server)
        #expect(Set(servers) == [0, 1, 2] && servers[..<3] == servers[3...])
        #expect(attempts.map(\.limit) == [1, 1, 1, 3, 3, 3].map { Duration.seconds($0) })
    }

    @Test func `each round has the listed servers and two of the announced ones`() {
        var policy = ReconnectPolicy(servers: 1, timeout: .seconds(3), pauses: self.pauses)
        policy.announced = 3
        let attempts = (0..<8).map { _ in policy.nextAttempt() }
        #expect(attempts.map(\.server) == [0, 1, 2, 0, 3, 1, 0, 2])
        #expect(attempts.prefix(4).map(\.limit) == [1, 1, 1, 3].map { Duration.seconds($0) })
        policy.announced = 0
        #expect(policy.nextAttempt().server == 0)
    }

    @Test func `a login starts a new round with short pauses, at the next server`() {
        var policy = ReconnectPolicy(servers: 2, timeout: .seconds(2), pauses: self.pauses)
        let last = (0..<3).map { _ in policy.nextAttempt() }[2]
        for _ in 0..<50 { _ = policy.nextPause() }
        policy.reset()
        let (next, pause) = (policy.nextAttempt(), policy.nextPause())
        #expect(next.server != last.server && next.limit == .seconds(1))
        #expect(pause <= .milliseconds(30))
    }
}
