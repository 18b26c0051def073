// SPDX-License-Identifier: Apache-2.0

package import HoldfastCache
package import HoldfastTestSupport
import HoldfastTesting
import Testing

extension RedisServer {
    /// Waits until this replica is connected to its master.
    package func awaitMaster() async throws {
        try await eventually("the replica does not follow") {
            try self.execute("INFO", "replication").contains("master_link_status:up")
        }
    }

    /// Cuts this replica off from its master until ``rejoin()``; it goes on answering with the data that it has.
    package func cutOff() throws {
        try self.execute("CONFIG", "SET", "masterauth", "wrong")
        try self.execute("CLIENT", "KILL", "TYPE", "master")
    }

    /// Lets this replica connect to a master again.
    package func rejoin() throws { try self.execute("CONFIG", "SET", "masterauth", "") }
}

extension SharedCache {
    /// Returns the value of a key in the tier, whatever memory has.
    package func reread(_ key: Key) async throws -> Value? {
        self.memory.remove(key)
        return try await self.get(key)
    }

    /// Reads a key until a server has answered one of the reads.
    package func reread(_ key: Key, untilOn server: RedisServer) async throws {
        let before = try server.calls(of: "getrange")
        try await eventually("the server is not read") {
            _ = try await self.reread(key)
            return try server.calls(of: "getrange") > before
        }
    }
}
