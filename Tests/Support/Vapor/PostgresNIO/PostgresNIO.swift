// SPDX-License-Identifier: Apache-2.0

// swift-format-ignore-file: AllPublicDeclarationsHaveDocumentation

// Stand-ins for PostgresNIO; see Vapor.swift.

import Vapor

public protocol PostgresRequest {}
public protocol PostgresDatabase: Sendable {
    func send(_ request: any PostgresRequest, logger: Logger) -> EventLoopFuture<Void>
    func withConnection<Result>(_ closure: @escaping (PostgresConnection) -> EventLoopFuture<Result>)
        -> EventLoopFuture<Result>
}

extension PostgresDatabase {
    public func query(_ string: String) -> EventLoopFuture<PostgresQueryResult> { unimplemented() }
}

public struct PostgresQueryResult: Sendable { public let metadata: PostgresQueryMetadata }
public struct PostgresQueryMetadata: Sendable { public let command: String }

public final class PostgresConnection: Sendable {
    public var eventLoop: any EventLoop { unimplemented() }
    public var closeFuture: EventLoopFuture<Void> { unimplemented() }
    public var isClosed: Bool { unimplemented() }
    public func close() -> EventLoopFuture<Void> { unimplemented() }
}
