// SPDX-License-Identifier: Apache-2.0

// Stand-ins for what the samples call in the frameworks, in the versions that the page names. They keep labels, effects and
// `Sendable` requirements, and leave out parameters that no sample passes.

import Foundation
import HoldfastKit
import Logging

// MARK: Vapor

final class Application: Sendable {
    struct Lifecycle { mutating func use(_ handler: any LifecycleHandler) {} }

    var environment: Environment { placeholder() }
    var logger: Logger { placeholder() }
    var server: any Server { placeholder() }
    var storage: Storage {
        get { placeholder() }
        set {}
    }
    var lifecycle: Lifecycle {
        get { placeholder() }
        set {}
    }
    var middleware: Middlewares {
        get { placeholder() }
        set {}
    }

    func execute() async throws {}
    func get<Answer: AsyncResponseEncodable>(
        _ path: String...,
        use: @escaping @Sendable (Request) async throws -> Answer
    ) {}
    func post<Answer: AsyncResponseEncodable>(
        _ path: String...,
        use: @escaping @Sendable (Request) async throws -> Answer
    ) {}
}

struct Environment {
    static func get(_ name: String) -> String? { placeholder() }
    var arguments: [String]
}

struct Storage {
    subscript<Key: StorageKey>(_ key: Key.Type) -> Key.Value? {
        get { placeholder() }
        set {}
    }
}

final class Request: Sendable {
    var logger: Logger { placeholder() }
    var parameters: Parameters { placeholder() }
}

enum HTTPStatus: AsyncResponseEncodable { case noContent, notFound, serviceUnavailable }
final class Response: Sendable {}
struct Abort: Error { init(_ status: HTTPStatus, headers: KeyValuePairs<String, String> = [:]) {} }
struct Middlewares { mutating func use(_ middleware: any AsyncMiddleware) {} }
struct Parameters {
    func require<Value: LosslessStringConvertible>(_ name: String, as type: Value.Type) throws -> Value {
        placeholder()
    }
}

protocol AsyncMiddleware: Sendable {
    func respond(to request: Request, chainingTo next: any AsyncResponder) async throws -> Response
}
protocol AsyncResponder: Sendable { func respond(to request: Request) async throws -> Response }
protocol AsyncResponseEncodable {}
protocol Content: Codable, AsyncResponseEncodable, Sendable {}
protocol LifecycleHandler: Sendable { func shutdownAsync(_ application: Application) async }
protocol Server: Sendable { func shutdown() async }
protocol StorageKey { associatedtype Value: Sendable }

// swift-format-ignore: AvoidRetroactiveConformances
extension UUID: @retroactive LosslessStringConvertible {
    /// Lets a route parameter be a UUID.
    public init?(_ text: String) { nil }
}

// MARK: Fluent

protocol Database: Sendable {
    func transaction<Result: Sendable>(
        _ closure: @escaping @Sendable (any Database) async throws -> Result
    ) async throws -> Result
}

extension Application {
    var db: any Database { placeholder() }
    var databases: Databases { placeholder() }
    func autoMigrate() async throws {}
}

extension Request { var db: any Database { placeholder() } }

final class Databases: Sendable { func use(_ factory: DatabaseConfigurationFactory, as id: DatabaseID) {} }
struct DatabaseConfigurationFactory { static func postgres(url: String) throws -> Self { placeholder() } }
enum DatabaseID { case psql }

// MARK: SQLKit and PostgresNIO, which FluentPostgresDriver exports

protocol SQLDatabase: Sendable { func raw(_ query: SQLQueryString) -> SQLRawBuilder }
final class SQLRawBuilder { func run() async throws {} }

struct SQLQueryString: ExpressibleByStringInterpolation {
    struct StringInterpolation: StringInterpolationProtocol {
        init(literalCapacity: Int, interpolationCount: Int) {}
        mutating func appendLiteral(_ text: String) {}
        mutating func appendInterpolation(bind: any Encodable & Sendable) {}
    }

    init(stringLiteral: String) {}
    init(stringInterpolation: StringInterpolation) {}
}

struct PSQLError: Error {
    struct ServerInfo {
        enum Field { case sqlState }
        subscript(name: Field) -> String? { placeholder() }
    }

    var serverInfo: ServerInfo? { placeholder() }
}

// MARK: The reader's program

struct ProductDTO: Content {}

let app: Application = placeholder()
let url: String = placeholder()

func findProduct(_ id: UUID, on database: any Database) async throws -> ProductDTO? { nil }
func payIfUnpaid(order: UUID, on database: any Database) async throws {}
func writeReport(for time: Date, on database: any Database) async throws {}
