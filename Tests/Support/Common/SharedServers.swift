// SPDX-License-Identifier: Apache-2.0

import HoldfastTesting

/// The servers that all integration tests of a run share: one of each kind.
///
/// Each test uses names that no other has (``uniqueName(_:)``), and changes nothing that others could notice. A test that
/// stops, restarts or configures a server belongs to the fault tests and starts its own.
package enum SharedServers {
    /// The Redis server, with its Unix socket `redis.sock` in its directory.
    package static let redis = SharedResource { try await RedisServer(arguments: ["--unixsocket", "redis.sock"]) }
    /// The ZooKeeper server.
    package static let zooKeeper = SharedResource { try await ZooKeeperServer() }
    /// The NATS server, with JetStream.
    package static var nats: TestServer { get async throws { try await Self.natsServer.value.running() } }
    /// The Memcached server.
    package static var memcached: TestServer { get async throws { try await Self.memcachedServer.value.running() } }

    private static let natsServer = SharedResource { try await TestServer.nats(["--jetstream"]) }
    private static let memcachedServer = SharedResource { try await TestServer.memcached(["-m", "256"]) }

    /// A name, key prefix or path element that no other test uses.
    package static func uniqueName(_ start: String = "test") -> String {
        "\(start)-\(UInt64.random(in: 0...UInt64.max))"
    }
}

/// Something that takes a while to make, made when the first test asks for it and kept until the process ends.
package actor SharedResource<Value: Sendable> {
    private let make: @Sendable () async throws -> Value
    private var making: Task<Value, any Error>?

    /// Says how to make it.
    package init(_ make: @escaping @Sendable () async throws -> Value) { self.make = make }

    /// The value, made now if nobody has asked before.
    package var value: Value {
        get async throws {
            let task = self.making ?? Task { [make] in try await make() }
            self.making = task
            return try await task.value
        }
    }
}
