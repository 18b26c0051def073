// SPDX-License-Identifier: Apache-2.0

// Stand-ins for what HoldfastVapor and the samples call in the frameworks. They keep labels, effects and
// `Sendable` requirements, and leave out parameters that nothing passes.

import Foundation
import Logging
import NIOCore

// MARK: Vapor

final class Application: Sendable {
    struct Lifecycle { mutating func use(_ handler: any LifecycleHandler) {} }

    var environment: Environment {
        get { placeholder() }
        set {}
    }
    var asyncCommands: AsyncCommands {
        get { placeholder() }
        set {}
    }
    var eventLoopGroup: any EventLoopGroup { placeholder() }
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

enum HTTPResponseStatus: AsyncResponseEncodable {
    case noContent, notFound
    init(statusCode: Int) { self = placeholder() }
}
typealias HTTPStatus = HTTPResponseStatus
struct HTTPHeaders: ExpressibleByDictionaryLiteral { init(dictionaryLiteral: (String, String)...) {} }
struct CommandContext { var application: Application }
struct AsyncCommands {
    var commands: [String: any AsyncCommand]
    mutating func use(_ command: any AsyncCommand, as name: String) {}
}
final class Response: Sendable {}
struct Abort: Error { init(_ status: HTTPStatus) {} }
struct Middlewares { mutating func use(_ middleware: any Middleware) {} }
struct Parameters {
    func require<Value: LosslessStringConvertible>(_ name: String, as type: Value.Type) throws -> Value {
        placeholder()
    }
}

protocol AbortError: Error {
    var reason: String { get }
    var status: HTTPResponseStatus { get }
    var headers: HTTPHeaders { get }
}
protocol AsyncCommand: Sendable {
    associatedtype Signature
    var help: String { get }
    func run(using context: CommandContext, signature: Signature) async throws
}
protocol Middleware: Sendable {
    func respond(to request: Request, chainingTo next: any Responder) -> EventLoopFuture<Response>
}
protocol Responder: Sendable { func respond(to request: Request) -> EventLoopFuture<Response> }
protocol AsyncResponseEncodable {}
protocol Content: Codable, AsyncResponseEncodable, Sendable {}
protocol LifecycleHandler: Sendable {
    func willBootAsync(_ application: Application) async throws
    func didBoot(_ application: Application) throws
    func shutdown(_ application: Application)
    func shutdownAsync(_ application: Application) async
}
protocol Server: Sendable { func shutdown() async }
protocol StorageKey { associatedtype Value: Sendable }

// swift-format-ignore: AvoidRetroactiveConformances
extension UUID: @retroactive LosslessStringConvertible {
    /// Lets a route parameter be a UUID.
    public init?(_ text: String) { nil }
}

// MARK: Fluent

protocol Database: Sendable {
    var eventLoop: any EventLoop { get }
    var inTransaction: Bool { get }
    func transaction<Result>(_ closure: @escaping @Sendable (any Database) -> EventLoopFuture<Result>)
        -> EventLoopFuture<Result>
}

final class MigrateCommand: AsyncCommand {
    struct Signature {}
    var help: String { placeholder() }
    func run(using context: CommandContext, signature: Signature) async throws {}
}

extension Application {
    var db: any Database { placeholder() }
    var databases: Databases { placeholder() }
    func autoMigrate() async throws {}
    func autoRevert() async throws {}
}

extension Request { var db: any Database { placeholder() } }

final class Databases: Sendable { func use(_ factory: DatabaseConfigurationFactory, as id: DatabaseID) {} }
struct DatabaseConfigurationFactory { static func postgres(url: String) throws -> Self { placeholder() } }
enum DatabaseID { case psql }

// MARK: SQLKit

protocol SQLDatabase: Sendable { func raw(_ query: SQLQueryString) -> SQLRawBuilder }
final class SQLRawBuilder { func run() async throws {} }

struct SQLQueryString { init(_ text: some StringProtocol) {} }

// MARK: The reader's program

struct ProductDTO: Content {}

func findProduct(_ id: UUID, on database: any Database) async throws -> ProductDTO? { nil }
func payIfUnpaid(order: UUID, on database: any Database) async throws {}
func writeReport(for time: Date, on database: any Database) async throws {}
