// SPDX-License-Identifier: Apache-2.0

package import Holdfast
package import HoldfastCore
package import HoldfastTestSupport
import HoldfastTesting
package import HoldfastZooKeeper
import Synchronization

/// Stores and requests for tests.
package enum Fixture {
    /// The session timeout of ``store(_:_:)``: twenty ticks of the test servers.
    package static let session: Duration = .seconds(4)

    /// The URL of a store with a session of its own, for servers with the tick of ``ZooKeeperServer/tick``.
    package static func url(_ hosts: String, _ settings: String = "") -> String {
        "zookeeper://\(hosts)/locks?sharing=no&session=4s&tick=200ms&timeout=4s\(settings)"
    }

    package static func store(_ hosts: String, _ settings: String = "") throws -> ZooKeeperLockStore {
        try ZooKeeperLockStore(url: Self.url(hosts, settings))
    }

    /// Runs a lock service with a short session.
    package static func withService<Result: Sendable>(
        _ hosts: String,
        _ settings: String = "",
        _ work: @escaping @Sendable (LockService) async throws -> Result
    ) async throws -> Result {
        var configuration = LockServiceConfiguration()
        configuration.lease = Self.session
        return try await withLockService(store: try Self.store(hosts, settings), configuration: configuration, work)
    }

    /// A request with a lease and a claim timeout that no test reaches.
    package static func request(
        _ resource: Resource,
        mode: LockMode = .exclusive,
        lease: Duration = .seconds(3600),
        contention: LockRequest.Contention = .queue
    ) -> LockRequest {
        Make.request(resource, mode: mode, lease: lease, contention: contention, claimTimeout: .seconds(30))
    }

    /// Runs stores beside some work.
    package static func running<Result: Sendable>(
        _ stores: [ZooKeeperLockStore],
        _ work: @escaping @Sendable () async throws -> Result
    ) async throws -> Result {
        try await withThrowingTaskGroup(of: Result?.self) { group in
            for store in stores {
                group.addTask {
                    try await store.run()
                    return nil
                }
            }
            group.addTask { try await work() }
            defer { group.cancelAll() }
            while let result = try await group.next() {
                if let result { return result }
            }
            throw CancellationError()
        }
    }

    /// Asks for a lock, and asks again while the store cannot answer.
    package static func insist(_ store: ZooKeeperLockStore, _ request: LockRequest) async throws -> AcquireReply {
        for _ in 0..<50 {
            do {
                return try await store.acquire(request)
            } catch let error as LockError where error.code == .storeUnavailable {
                try await Task.sleep(for: .milliseconds(100))
            }
        }
        return try await store.acquire(request)
    }
}

/// A path of the shared server that one test has for itself.
///
/// Sessions, leases and time limits are so long that they do not end on a machine at a fifth of its speed.
package struct SharedRoot: Sendable {
    package let server: ZooKeeperServer
    /// The root of the test's locks, with its slash.
    package let path: String

    package init() async throws {
        self.server = try await SharedServers.zooKeeper.value
        self.path = "/\(SharedServers.uniqueName())"
    }

    /// The URL of a store with a session of its own.
    ///
    /// - Parameters:
    ///   - user: Empty, or `user:password@`.
    ///   - settings: More settings, each with its `&`; they replace those that are there.
    package func url(user: String = "", _ settings: String = "") -> String {
        "zookeeper://\(user)\(self.server.hosts)\(self.path)?sharing=no&session=60s&tick=200ms&timeout=60s\(settings)"
    }

    package func store(user: String = "", _ settings: String = "") throws -> ZooKeeperLockStore {
        try ZooKeeperLockStore(url: self.url(user: user, settings))
    }

    package func withService<Result: Sendable>(
        user: String = "",
        _ settings: String = "",
        _ work: @escaping @Sendable (LockService) async throws -> Result
    ) async throws -> Result {
        var configuration = LockServiceConfiguration()
        configuration.claimTimeout = .seconds(30)
        configuration.startupTimeout = .seconds(60)
        configuration.outageTimeout = .seconds(60)
        let store = try self.store(user: user, settings)
        return try await withLockService(store: store, configuration: configuration, work)
    }
}

extension ZooKeeperServer {
    /// A number in an answer to a four-letter word.
    package func number(after label: String, in word: String) throws -> Int? {
        let text = try self.command(word)
        return text.firstRange(of: label).flatMap { Int(text[$0.upperBound...].prefix { $0.isNumber }) }
    }
}

extension Signals {
    /// Waits until the store says that a request is granted.
    package func granted(_ request: LockRequest, within limit: Duration = .seconds(60)) async -> Bool {
        await self.first(within: limit) { $0 == .granted(request.id) } != nil
    }
}

/// A value that several tasks see.
package final class Cell<Value: Sendable>: Sendable {
    fileprivate let state: Mutex<Value>

    package init(_ value: Value) { self.state = Mutex(value) }

    package var value: Value {
        get { self.state.withLock { $0 } }
        set { self.state.withLock { $0 = newValue } }
    }
}

extension Cell<Int> {
    /// Counts.
    package func add(_ number: Int) { self.state.withLock { $0 += number } }
}
