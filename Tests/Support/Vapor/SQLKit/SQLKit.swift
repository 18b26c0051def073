// SPDX-License-Identifier: Apache-2.0

// swift-format-ignore-file: AllPublicDeclarationsHaveDocumentation

// Stand-ins for SQLKit; see Vapor.swift.

import Vapor

public protocol SQLDialect { var name: String { get } }
public protocol SQLDatabaseReportedVersion: Sendable {}
public protocol SQLExpression: Sendable {}
public protocol SQLRow: Sendable {}

public protocol SQLDatabase: Sendable {
    var version: (any SQLDatabaseReportedVersion)? { get }
    var dialect: any SQLDialect { get }
    var queryLogLevel: Logger.Level? { get }
    func execute(sql query: any SQLExpression, _ onRow: @escaping @Sendable (any SQLRow) -> Void)
        -> EventLoopFuture<Void>
    func withSession<Result>(_ closure: @escaping @Sendable (any SQLDatabase) async throws -> Result) async throws
        -> Result
}
extension SQLDatabase { public func raw(_ query: SQLQueryString) -> SQLRawBuilder { unimplemented() } }

public final class SQLRawBuilder {
    public func run() -> EventLoopFuture<Void> { unimplemented() }
    public func run() async throws {}
    public func first() async throws -> (any SQLRow)? { unimplemented() }
}
public struct SQLQueryString: ExpressibleByStringLiteral, Sendable {
    public init(_ text: some StringProtocol) {}
    public init(stringLiteral text: String) {}
}
