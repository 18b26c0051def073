// SPDX-License-Identifier: Apache-2.0

import Fluent
import Foundation
import Vapor

// MARK: FluentPostgresDriver and Queues; Tests/Support/Vapor has the other stand-ins

struct PostgresConfiguration: DatabaseConfiguration {
    var middleware: [any AnyModelMiddleware]
    func makeDriver(for databases: Databases) -> any DatabaseDriver { placeholder() }
}
extension DatabaseConfiguration where Self == PostgresConfiguration {
    static func postgres(url: String) throws -> Self { placeholder() }
}
extension DatabaseID { static var psql: Self { placeholder() } }

struct QueueContext { let application: Application }
protocol AsyncJob {
    associatedtype Payload
    func dequeue(_ context: QueueContext, _ payload: Payload) async throws
}

// MARK: The reader's program

struct ProductDTO: Content {}
struct Receipt: Content {}
struct CreateShop: Migration { let name = "" }
struct LoginRoutes: RouteCollection { func boot(routes: any RoutesBuilder) {} }
extension Request { func account() throws -> String { placeholder() } }

func postgres(at url: String) throws -> PostgresConfiguration { placeholder() }
func findProduct(_ id: UUID, on database: any Database) async throws -> ProductDTO? { nil }
func pay(for product: ProductDTO, by account: String, on database: any Database) async throws -> Receipt {
    placeholder()
}
func writeInvoices(until time: Date, on database: any Database) async throws {}
func refund(_ payment: UUID, on database: any Database) async throws {}

let app: Application = placeholder()
let url = ""
let id = UUID()
let payment = UUID()
