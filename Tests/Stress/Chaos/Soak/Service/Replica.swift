// SPDX-License-Identifier: Apache-2.0

import CShop
import Foundation
import HoldfastHummingbird
import HoldfastKit
import HoldfastPostgresCache
import Hummingbird
import Logging
import ServiceLifecycle
import ShopAPI

/// One replica of the service that `make soak` judges; it uses only the public API, and as the manual advises.
///
/// Its variables are `PORT`, `REPLICA`, `RELEASE`, `HOLDFAST_STORE`, `HOLDFAST_CACHES_STORE`, `DATABASE` for its own
/// connections, and `FEED` for Holdfast's connections to that database.
/// `DAYS=pressure` and `DAYS=orderly` add the parts that only those days use.
@main
enum Replica {
    static func main() async throws {
        let environment = ProcessInfo.processInfo.environment
        guard let port = environment["PORT"].flatMap({ Int($0) }),
            let number = environment["REPLICA"].flatMap({ Int($0) }),
            let release = environment["RELEASE"].flatMap({ Int($0) }),
            let store = environment["HOLDFAST_STORE"], let database = environment["DATABASE"],
            let feed = environment["FEED"]
        else { throw DatabaseError(state: "", message: "a variable is missing; run `make soak`") }

        let logger = Logger(label: "shop")
        var configuration = HoldfastConfiguration()
        configuration.locks.lease = .seconds(Shop.lease)
        let holdfast = try HoldfastService.fromEnvironment(logger: logger, configuration: configuration)

        let catalogue = try Catalogue(holdfast, database: Database(url: database, connections: 12), release: release)
        let pages = try Pages(holdfast, catalogue: catalogue)
        let ledger = Ledger(
            holdfast: holdfast,
            database: Database(url: database, connections: 6),
            hasLocks: store == feed
        )
        try ledger.addJobs(ofRelease: release)

        let router = Router()
        router.addRoutes(HealthCheck(holdfast).routes(), atPath: "/health")
        router.get("memory") { _, _ in "\(mallinfo2().uordblks + mallinfo2().hblkhd)" }
        router.add(middleware: CancelWhenClientLeaves())
        catalogue.addRoutes(to: router)
        pages.addRoutes(to: router)
        try ledger.addRoutes(to: router)

        let watched = Shop.Table.allCases.filter(\.isWatched)
        var tables = watched.map(\.rawValue)
        var caches: [any TaggedCache] = watched.compactMap { catalogue.caches[$0] } + [pages.cache]
        if environment["DAYS"] == "pressure" {
            let backOffice = try BackOffice(holdfast, databaseURL: database)
            backOffice.addRoutes(to: router)
            tables.append("sale")
            caches.append(backOffice.sales)
            try Restocking(locks: holdfast.locks).addRoutes(to: router)
            try ledger.addJobsOfBackOffice(replica: number, databaseURL: database)
        }
        var services: [any Service] = [holdfast]
        if environment["DAYS"] == "orderly" { try services.append(Workers(holdfast, database: ledger.database)) }

        if store == feed {
            try holdfast.follow(tables, invalidating: caches)
        } else {
            try holdfast.follow(PostgresChangeFeed(PostgresPool(url: feed), watching: tables), invalidating: caches)
        }
        try await Application(
            router: router,
            configuration: .init(address: .hostname("127.0.0.1", port: port)),
            services: services,
            logger: logger
        ).runService()
    }
}

/// Cancels a request whose client has closed the connection.
private struct CancelWhenClientLeaves: RouterMiddleware {
    @concurrent
    func handle(
        _ request: Request,
        context: BasicRequestContext,
        next: @concurrent (Request, BasicRequestContext) async throws -> Response
    ) async throws -> Response {
        try await request.body.consumeWithCancellationOnInboundClose { body in
            try await next(Request(head: request.head, body: body), context)
        }
    }
}
