// SPDX-License-Identifier: Apache-2.0

// swift-format-ignore-file: AllPublicDeclarationsHaveDocumentation

// Stand-ins for SQLKit; see Vapor.swift.

public protocol SQLDialect { var name: String { get } }
public protocol SQLDatabase: Sendable {
    var dialect: any SQLDialect { get }
    func raw(_ query: SQLQueryString) -> SQLRawBuilder
}

public final class SQLRawBuilder { public func run() async throws {} }
public struct SQLQueryString { public init(_ text: some StringProtocol) {} }
