// SPDX-License-Identifier: Apache-2.0

import HoldfastKit
import HoldfastPostgresCache
import HoldfastPostgresClient
import HoldfastViews

/// What the driver asks of the caches, the job and the health of a service.
enum ServiceCall: Sendable, Codable {
    /// A cache of the versions in the table `product`.
    enum Cache: String, Sendable, Codable {
        /// The writer removes its entries.
        case aside
        /// The change feed invalidates its entries.
        case followed
    }

    /// Reads a product, and fails unless it has the version.
    case read(Cache, id: Int, expecting: Int)
    /// Reads a product that another process has loaded, and fails if it has to load.
    case readWithoutLoading(id: Int)
    case remove(id: Int)
    case awaitRunOfJob
    case checkHealth
}

/// The workload `recovery`: a service with default settings, which makes the calls of an ``Exam``.
final class Examinee: Sendable {
    private let order: Order
    private let holdfast: HoldfastService
    private let aside: SharedCache<Int, Int>
    private let followed: SharedCache<Int, Int>
    private let runsOfJob = SharedCount()

    init(_ order: Order) throws {
        let holdfast = try HoldfastService(url: order.url ?? "", cachesURL: order.cachesURL)
        func cache(_ kind: ServiceCall.Cache) throws -> SharedCache<Int, Int> {
            try holdfast.caches.sharedCache(kind.rawValue, of: Int.self, keyedBy: Int.self) {
                $0.options.timeToLive = .seconds(3600)
            }
        }
        self.order = order
        self.holdfast = holdfast
        self.aside = try cache(.aside)
        self.followed = try cache(.followed)
        let feed = PostgresChangeFeed(try PostgresPool(url: order.database), watching: ["product"])
        try holdfast.follow(feed, invalidating: [self.followed])
        try holdfast.schedule(Resource(escaping: order.prefix + order.name), every: .interval(.seconds(1))) {
            [runsOfJob] _ in
            runsOfJob.increment()
        }
    }

    /// Serves calls until the process is killed.
    func run() async throws {
        try await self.holdfast.start()
        try await CallServer(self.order, locks: self.holdfast.locks) { try await self.perform($0) }.run()
    }

    private func perform(_ call: ServiceCall) async throws {
        switch call {
        case .read(let cache, let id, let expected):
            let version = try await self.read(id, from: cache)
            guard version == expected else { throw Failure("it reads version \(version) instead of \(expected)") }
        case .readWithoutLoading(let id):
            _ = try await self.aside.value(for: id) { throw Failure("it loads what another process has loaded") }
        case .remove(let id):
            try await self.aside.remove(id)
        case .awaitRunOfJob:
            let before = self.runsOfJob.value
            let hasRun = try await wait(atMost: .seconds(4)) { self.runsOfJob.value > before + 1 }
            guard hasRun else { throw Failure("its job does not run") }
        case .checkHealth:
            try await self.checkHealth()
        }
    }

    private func read(_ id: Int, from cache: ServiceCall.Cache) async throws -> Int {
        let source = ProductTable(url: self.order.database)
        guard cache == .followed else {
            return try await self.aside.value(for: id) { try await source.version(of: id) }
        }
        let options = self.followed.options.with { $0.tags = TableTags().row(id, of: "product") }
        return try await self.followed.value(for: id, options: options) { try await source.version(of: id) }
    }

    /// Fails unless the health check of the service would pass, and the verdict on its store has nothing critical.
    private func checkHealth() async throws {
        let verdict = HealthVerdict(await .gather(locks: self.holdfast.locks, caches: nil))
        let problems =
            verdict.problems.filter { $0.status == .critical }.map(\.summary)
            + self.holdfast.caches.report().failing.map { "the part \($0) fails" }
            + self.holdfast.locks.backgroundFailures.map(\.error.message)
        guard problems.isEmpty else { throw Failure(problems.joined(separator: "; ")) }
    }
}

/// The source behind the caches; each statement has a new connection, so that it reaches the present server.
struct ProductTable: Sendable {
    let url: String

    func create() async throws { try await self.execute("CREATE TABLE product (id int PRIMARY KEY, version int)") }

    func version(of id: Int) async throws -> Int {
        try await self.execute("SELECT version FROM product WHERE id = \(id)").first.flatMap { Int($0) } ?? 0
    }

    func set(_ id: Int, to version: Int) async throws {
        try await self.execute(
            "INSERT INTO product VALUES (\(id), \(version)) ON CONFLICT (id) DO UPDATE SET version = \(version)"
        )
    }

    @discardableResult
    private func execute(_ statement: String) async throws -> [String] {
        let session = try await LibpqSession(PostgresURL(self.url))
        defer { session.close() }
        return try await session.send(statement)
    }
}
