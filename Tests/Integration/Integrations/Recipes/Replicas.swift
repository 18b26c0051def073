// SPDX-License-Identifier: Apache-2.0

import HoldfastKit
import HoldfastTestSupport
import HoldfastTesting
import RedisTestSupport
import Synchronization
import Testing

/// Two replicas of a program on one store, started and shut down by their handles as in Docs/Frameworks/Vapor.md.
struct Replicas: Sendable {
    enum Store: CaseIterable {
        case directory, redis
    }

    let first: HoldfastService
    let second: HoldfastService

    static func run(on store: Store, _ test: (Replicas) async throws -> Void) async throws {
        let directory = try TemporaryDirectory.make(prefix: "holdfast-recipes-")
        defer { TemporaryDirectory.remove(directory) }
        let url = store == .redis ? try await RedisSandbox().url() : "file:\(directory)"
        try await withHoldfast(url: url) { first in
            try await withHoldfast(url: url) { second in try await test(Replicas(first: first, second: second)) }
        }
    }

    /// Returns when a request is in the queue of the lock.
    func waitForWaiter(of resource: Resource) async throws {
        try await eventually("nobody waits for the lock") {
            try await !self.second.locks.status(of: resource).waiters.isEmpty
        }
    }
}

/// What the replicas have done, in order.
final class Effects: Sendable {
    private let entries = Mutex<[String]>([])

    var all: [String] { self.entries.withLock { $0 } }

    func add(_ entry: String) { self.entries.withLock { $0.append(entry) } }

    func wait(for entry: String) async throws {
        try await eventually("\(entry) did not happen") { self.all.contains(entry) }
    }
}

/// The error of a job or a migration.
struct WorkFailure: Error {}
