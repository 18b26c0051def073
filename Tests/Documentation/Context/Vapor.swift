// SPDX-License-Identifier: Apache-2.0

// Stand-ins for what the samples call in the frameworks, in the versions that the page names. They keep labels, effects and
// `Sendable` requirements, and leave out parameters that no sample passes.

import Foundation
import HoldfastKit

// MARK: Vapor

final class Application: Sendable {
    struct Lifecycle { mutating func use(_ handler: any LifecycleHandler) {} }

    var environment: Environment { placeholder() }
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

struct Environment: Equatable {
    static var testing: Environment { placeholder() }
    var arguments: [String]
}

struct Storage {
    subscript<Key: StorageKey>(_ key: Key.Type) -> Key.Value? {
        get { placeholder() }
        set {}
    }
}

final class Request: Sendable {
    var application: Application { placeholder() }
    var logger: Logger { placeholder() }
    var parameters: Parameters { placeholder() }
}

enum HTTPStatus: AsyncResponseEncodable { case noContent, notFound, serviceUnavailable }
final class Response: Sendable {}
struct Abort: Error { init(_ status: HTTPStatus, headers: KeyValuePairs<String, String> = [:]) {} }
struct Logger { func warning(_ message: @autoclosure () -> String) {} }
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

// MARK: Fluent

protocol Database: Sendable {
    func transaction<Result: Sendable>(
        _ closure: @escaping @Sendable (any Database) async throws -> Result
    ) async throws -> Result
}

extension Application {
    var db: any Database { placeholder() }
    func autoMigrate() async throws {}
}

extension Request { var db: any Database { placeholder() } }

// MARK: swift-jobs

protocol JobParameters: Codable, Sendable { static var jobName: String { get } }
struct JobExecutionContext: Sendable {}

struct JobQueue: Sendable {
    func registerJob<Job: JobParameters>(
        parameters: Job.Type,
        execute: @escaping @Sendable (Job, JobExecutionContext) async throws -> Void
    ) {}
}

// MARK: The reader's program

struct ProductDTO: Content {}

struct SendInvoice: JobParameters {
    static let jobName = "send-invoice"
    let invoiceID: Int
}

struct Message: Sendable {
    let id: String
    let account: Int

    func acknowledge() async throws {}
}

let app: Application = placeholder()
let holdfast: HoldfastService = placeholder()
let jobQueue: JobQueue = placeholder()
let messages: AsyncThrowingStream<Message, any Error> = placeholder()

func report(for time: Date, fencedBy token: FencingToken) async throws {}
func pay(order: Int, on database: any Database, fencedBy token: FencingToken) async throws {}
func findProduct(_ id: Int, on database: any Database) async throws -> ProductDTO? { nil }
func send(_ job: SendInvoice) async throws {}
func book(_ message: Message, fencedBy token: FencingToken) async throws {}
func raisePrices(on database: any Database) async throws {}
