// SPDX-License-Identifier: Apache-2.0

// swift-format-ignore-file: AllPublicDeclarationsHaveDocumentation

// Stand-ins for Fluent; see Vapor.swift.

import Vapor

public protocol Database: Sendable {
    var context: DatabaseContext { get }
    var inTransaction: Bool { get }
    func execute(query: DatabaseQuery, onOutput: @escaping @Sendable (any DatabaseOutput) -> Void)
        -> EventLoopFuture<Void>
    func execute(schema: DatabaseSchema) -> EventLoopFuture<Void>
    func execute(enum: DatabaseEnum) -> EventLoopFuture<Void>
    func transaction<Result>(_ closure: @escaping @Sendable (any Database) -> EventLoopFuture<Result>)
        -> EventLoopFuture<Result>
    func withConnection<Result>(_ closure: @escaping @Sendable (any Database) -> EventLoopFuture<Result>)
        -> EventLoopFuture<Result>
}
extension Database { public var eventLoop: any EventLoop { unimplemented() } }

public protocol TransactionControlDatabase: Database {
    func beginTransaction() -> EventLoopFuture<Void>
    func commitTransaction() -> EventLoopFuture<Void>
    func rollbackTransaction() -> EventLoopFuture<Void>
}

public protocol DatabaseError { var isConnectionClosed: Bool { get } }
public protocol DatabaseOutput: Sendable {}
public struct DatabaseContext: Sendable {}
public struct DatabaseQuery: Sendable {}
public struct DatabaseSchema: Sendable {}
public struct DatabaseEnum: Sendable {}

public protocol AnyModelMiddleware: Sendable {}
public protocol DatabaseDriver: Sendable {
    func makeDatabase(with context: DatabaseContext) -> any Database
    func shutdown()
    func shutdownAsync() async
}
public protocol DatabaseConfiguration: Sendable {
    var middleware: [any AnyModelMiddleware] { get set }
    func makeDriver(for databases: Databases) -> any DatabaseDriver
}
public struct DatabaseID: Sendable {
    public let string: String
    public init(string: String) { self.string = string }
}

public final class Databases: Sendable {
    public init(threadPool: NIOThreadPool, on eventLoopGroup: any EventLoopGroup) {}
    public func use(_ configuration: any DatabaseConfiguration, as id: DatabaseID, isDefault: Bool? = nil) {}
    public func configuration(for id: DatabaseID?) -> (any DatabaseConfiguration)? { unimplemented() }
    public func database(logger: Logger, on eventLoop: any EventLoop) -> (any Database)? { unimplemented() }
    public func ids() -> [DatabaseID] { unimplemented() }
    public func shutdownAsync() async {}
}

public protocol Migration: Sendable { var name: String { get } }
public final class Migrations { public func add(_ migration: any Migration) {} }
public struct Migrator {
    public func setupIfNeeded() -> EventLoopFuture<Void> { unimplemented() }
    public func previewRevertAllBatches() -> EventLoopFuture<[(any Migration, DatabaseID?)]> { unimplemented() }
}

public final class MigrateCommand: AsyncCommand {
    public struct Signature: Sendable {}

    public var help: String { unimplemented() }
    public func run(using context: CommandContext, signature: Signature) async throws {}
}

extension Application {
    public var db: any Database { unimplemented() }
    public var databases: Databases { unimplemented() }
    public var migrations: Migrations { unimplemented() }
    public var migrator: Migrator { unimplemented() }
    public func db(_ id: DatabaseID?) -> any Database { unimplemented() }
    public func autoMigrate() async throws {}
    public func autoRevert() async throws {}
}

extension Request { public var db: any Database { unimplemented() } }
