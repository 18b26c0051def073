// SPDX-License-Identifier: Apache-2.0

// swift-format-ignore-file: AllPublicDeclarationsHaveDocumentation

// Stand-ins for what Holdfast and its samples call in Vapor, so that `make traits` compiles them and guards their API.
// They keep labels, effects and `Sendable` requirements, and leave out parameters that nothing passes. Nothing runs them.

@_exported import Foundation
@_exported import Logging
@_exported import Metrics
@_exported import NIOCore
@_exported import NIOHTTP1
@_exported import NIOPosix

/// Stands for any value.
public func unimplemented<Value>() -> Value { fatalError("a stand-in has no behaviour") }

// MARK: The application

public final class Application: RoutesBuilder, Sendable {
    public struct Lifecycle { public mutating func use(_ handler: any LifecycleHandler) {} }
    public struct Sessions {
        public struct Provider { public init(_ run: @escaping @Sendable (Application) -> Void) {} }

        public var middleware: any Middleware { unimplemented() }
        public func use(_ provider: Provider) {}
        public func use(_ makeDriver: @escaping @Sendable (Application) -> any AsyncSessionDriver) {}
    }

    public var environment: Environment {
        get { unimplemented() }
        set {}
    }
    public var asyncCommands: AsyncCommands {
        get { unimplemented() }
        set {}
    }
    public var storage: Storage {
        get { unimplemented() }
        set {}
    }
    public var lifecycle: Lifecycle {
        get { unimplemented() }
        set {}
    }
    public var middleware: Middlewares {
        get { unimplemented() }
        set {}
    }
    public var commands: AsyncCommands { unimplemented() }
    public var eventLoopGroup: any EventLoopGroup { unimplemented() }
    public var threadPool: NIOThreadPool { unimplemented() }
    public var logger: Logger { unimplemented() }
    public var server: any Server { unimplemented() }
    public var routes: Routes { unimplemented() }
    public var sessions: Sessions { unimplemented() }
}

public struct Environment: Equatable {
    public static var testing: Environment { unimplemented() }
    public static func get(_ name: String) -> String? { unimplemented() }
    public var arguments: [String]
}

public struct Storage {
    public subscript<Key: StorageKey>(_ key: Key.Type) -> Key.Value? {
        get { unimplemented() }
        set {}
    }
}

public protocol StorageKey { associatedtype Value: Sendable }
public protocol Server: Sendable { func shutdown() async }
public protocol LifecycleHandler: Sendable {
    func willBootAsync(_ application: Application) async throws
    func didBoot(_ application: Application) throws
    func shutdown(_ application: Application)
    func shutdownAsync(_ application: Application) async
}

// MARK: Commands

public struct CommandInput: Sendable { public var arguments: [String] }
public struct CommandContext: Sendable {
    public var application: Application
    public var input: CommandInput
}
public struct AsyncCommands {
    public var commands: [String: any AnyAsyncCommand]
    public mutating func use(_ command: any AnyAsyncCommand, as name: String) {}
}

public protocol AnyAsyncCommand: Sendable {
    var help: String { get }
    func run(using context: inout CommandContext) async throws
}
public protocol AsyncCommand: AnyAsyncCommand {
    associatedtype Signature
    func run(using context: CommandContext, signature: Signature) async throws
}
extension AsyncCommand { public func run(using context: inout CommandContext) async throws {} }

// MARK: Requests and responses

public final class Request: Sendable {
    public struct Body: AsyncSequence {
        public var data: ByteBuffer? { unimplemented() }
        public func makeAsyncIterator() -> AsyncThrowingStream<ByteBuffer, any Error>.Iterator { unimplemented() }
        public func collect(max: Int?) -> EventLoopFuture<ByteBuffer?> { unimplemented() }
        public func drain(_ handler: @escaping @Sendable (BodyStreamResult) -> EventLoopFuture<Void>) {}
    }

    public init(application: Application, on eventLoop: any EventLoop) {}
    public var storage: Storage {
        get { unimplemented() }
        set {}
    }
    public var application: Application { unimplemented() }
    public var eventLoop: any EventLoop { unimplemented() }
    public var logger: Logger { unimplemented() }
    public var method: HTTPMethod { unimplemented() }
    public var url: URI { unimplemented() }
    public var headers: HTTPHeaders { unimplemented() }
    public var body: Body { unimplemented() }
    public var parameters: Parameters { unimplemented() }
    public var cookies: HTTPCookies { unimplemented() }
    public var hasSession: Bool { unimplemented() }
    public var session: Session { unimplemented() }
}

public final class Response: AsyncResponseEncodable, Sendable {
    public struct Body {
        public init(buffer: ByteBuffer) {}
        public init(string: String) {}
        public var count: Int { unimplemented() }
        public var buffer: ByteBuffer? { unimplemented() }
    }

    public init(status: HTTPResponseStatus, headers: HTTPHeaders, body: Body) {}
    public var headers: HTTPHeaders {
        get { unimplemented() }
        set {}
    }
    public var status: HTTPResponseStatus {
        get { unimplemented() }
        set {}
    }
    public var body: Body { unimplemented() }
}

public enum BodyStreamResult: Sendable {
    case buffer(ByteBuffer)
    case end
}
public protocol BodyStreamWriter: Sendable { func write(_ result: BodyStreamResult, promise: EventLoopPromise<Void>?) }

public struct URI { public var string: String }
public struct Parameters {
    public func require<Value>(_ name: String, as type: Value.Type) throws -> Value { unimplemented() }
}

public protocol AsyncResponseEncodable {}
extension AsyncResponseEncodable {
    public func encodeResponse(for request: Request) async throws -> Response { unimplemented() }
}
public protocol Content: Codable, AsyncResponseEncodable, Sendable {}

public protocol AbortError: Error {
    var reason: String { get }
    var status: HTTPResponseStatus { get }
    var headers: HTTPHeaders { get }
}
extension AbortError {
    public var reason: String { unimplemented() }
    public var headers: HTTPHeaders { unimplemented() }
}
public struct Abort: AbortError {
    public let status: HTTPResponseStatus
    public init(_ status: HTTPResponseStatus, headers: HTTPHeaders, reason: String?) { self.status = status }
}

// MARK: Routes and middleware

public struct ByteCount { public var value: Int }
public struct Routes { public var defaultMaxBodySize: ByteCount }

public protocol RouteCollection { func boot(routes: any RoutesBuilder) throws }
public protocol RoutesBuilder {}
extension RoutesBuilder {
    public func get(_ path: String..., use: @escaping @Sendable (Request) async throws -> some AsyncResponseEncodable) {
    }
    public func post(_ path: String..., use: @escaping @Sendable (Request) async throws -> some AsyncResponseEncodable)
    {}
    public func grouped(_ path: String...) -> any RoutesBuilder { unimplemented() }
    public func grouped(_ middleware: any Middleware...) -> any RoutesBuilder { unimplemented() }
    public func register(collection: any RouteCollection) throws {}
}

public struct Middlewares {
    public enum Position { case beginning, end }

    public mutating func use(_ middleware: any Middleware, at position: Position = .end) {}
}

public protocol Responder: Sendable { func respond(to request: Request) -> EventLoopFuture<Response> }
public protocol AsyncResponder: Sendable { func respond(to request: Request) async throws -> Response }

public protocol Middleware: Sendable {
    func respond(to request: Request, chainingTo next: any Responder) -> EventLoopFuture<Response>
}
public protocol AsyncMiddleware: Middleware {
    func respond(to request: Request, chainingTo next: any AsyncResponder) async throws -> Response
}
extension AsyncMiddleware {
    public func respond(to request: Request, chainingTo next: any Responder) -> EventLoopFuture<Response> {
        unimplemented()
    }
}

// MARK: Sessions

public struct SessionData: Codable, Equatable, Sendable {
    public let snapshot: [String: String]
    public init(initialData data: [String: String]) { self.snapshot = data }
}
public struct HTTPCookies {
    public struct Value { public var string: String }

    public var all: [String: Value]
}
public final class Session { public var id: SessionID? }
public struct SessionID: Sendable {
    public let string: String
    public init(string: String) { self.string = string }
}

public protocol AsyncSessionDriver: Sendable {
    func createSession(_ data: SessionData, for request: Request) async throws -> SessionID
    func readSession(_ sessionID: SessionID, for request: Request) async throws -> SessionData?
    func updateSession(_ sessionID: SessionID, to data: SessionData, for request: Request) async throws -> SessionID
    func deleteSession(_ sessionID: SessionID, for request: Request) async throws
}
