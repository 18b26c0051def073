// SPDX-License-Identifier: Apache-2.0

import HoldfastCore
package import HoldfastRedis
import HoldfastTestSupport
import HoldfastTesting
import Testing

extension RedisServer {
    /// The address for tests in which no call may be given up because the machine is busy.
    package var calm: String { self.url + "?timeout=10s" }

    /// How often the server ran a command since it started, or since `CONFIG RESETSTAT`.
    package func calls(of command: String) throws -> Int {
        let lines = try self.execute("INFO", "commandstats").split(whereSeparator: \.isNewline)
        let line = lines.first { $0.hasPrefix("cmdstat_\(command):") }
        return line.flatMap { $0.firstMatch(of: /calls=(\d+)/) }.flatMap { Int($0.output.1) } ?? 0
    }

    /// How often the server ran a script.
    package func scriptCalls() throws -> Int { try self.calls(of: "eval") + self.calls(of: "evalsha") }
}

/// Connects a majority, by requests of which none that was given up stays in the way of the next.
package func warm(_ store: RedisQuorumLockStore) async throws {
    try await eventually("no connections") {
        (try? await store.acquire(Make.request("warm", contention: .fail)).token) != nil
    }
}
