// SPDX-License-Identifier: Apache-2.0

import CShop
import Foundation
import Hummingbird
import Synchronization

/// A failed statement, which clients may repeat.
struct DatabaseError: HTTPResponseError {
    let state: String
    let message: String

    var status: HTTPResponse.Status { .serviceUnavailable }

    func response(from request: Request, context: some RequestContext) throws -> Response {
        try HTTPError(self.status, headers: [.retryAfter: "1"], message: self.message)
            .response(from: request, context: context)
    }
}

/// A pool of the service's own connections.
actor Database {
    private var idle: [Connection]
    private var waiting: [CheckedContinuation<Connection, Never>] = []

    init(url: String, connections: Int) { self.idle = (0..<connections).map { _ in Connection(url: url) } }

    nonisolated func withConnection<Result>(_ work: (Connection) async throws -> Result) async throws -> Result {
        let connection = await self.take()
        do {
            try await connection.open()
            try Task.checkCancellation()
            let result = try await work(connection)
            await self.give(connection)
            return result
        } catch {
            await self.give(connection)
            throw error
        }
    }

    /// Returns all rows of a query; like most blocking drivers, it cannot be cancelled once it is sent.
    nonisolated func query(_ statement: String) async throws -> [[String]] {
        try await self.withConnection { try await $0.query(statement) }
    }

    /// Returns the rows of a query as they arrive.
    nonisolated func stream(_ statement: String) -> AsyncThrowingStream<[String], any Error> {
        AsyncThrowingStream { rows in
            let task = Task {
                do {
                    try await self.withConnection { try await $0.run(statement) { rows.yield($0) } }
                    rows.finish()
                } catch {
                    rows.finish(throwing: error)
                }
            }
            rows.onTermination = { _ in task.cancel() }
        }
    }

    private func take() async -> Connection {
        if let connection = self.idle.popLast() { return connection }
        return await withCheckedContinuation { self.waiting.append($0) }
    }

    private func give(_ connection: Connection) {
        if self.waiting.isEmpty {
            self.idle.append(connection)
        } else {
            self.waiting.removeFirst().resume(returning: connection)
        }
    }
}

/// A connection of libpq, which only its queue touches.
final class Connection: @unchecked Sendable {
    private let url: String
    private let queue = DispatchQueue(label: "shop.database")
    private var handle: OpaquePointer?

    init(url: String) { self.url = url }

    /// Connects unless the connection is still open.
    func open() async throws {
        try await self.onQueue {
            // The first read gets the server's farewell, and the second the end of the connection.
            if PQconsumeInput(self.handle) == 1, PQconsumeInput(self.handle) == 1 { return }
            PQfinish(self.handle)
            self.handle = PQconnectdb(self.url)
            guard PQstatus(self.handle) == CONNECTION_OK else { throw self.failure(of: nil) }
        }
    }

    @discardableResult
    func query(_ statement: String, _ parameters: any CustomStringConvertible...) async throws -> [[String]] {
        let rows = Mutex<[[String]]>([])
        try await self.run(statement, parameters: parameters.map(\.description)) { row in
            rows.withLock { $0.append(row) }
        }
        return rows.withLock { $0 }
    }

    func run(_ statement: String, parameters: [String] = [], onRow: @escaping @Sendable ([String]) -> Void) async throws
    {
        try await self.onQueue {
            let copies = parameters.map { strdup($0) }
            defer { for copy in copies { free(copy) } }
            let values = copies.map { UnsafePointer($0) }
            guard PQsendQueryParams(self.handle, statement, Int32(values.count), nil, values, nil, nil, 0) == 1 else {
                throw self.failure(of: nil)
            }
            PQsetSingleRowMode(self.handle)
            var failure: DatabaseError?
            while let result = PQgetResult(self.handle) {
                defer { PQclear(result) }
                if PQresultStatus(result) == PGRES_FATAL_ERROR { failure = failure ?? self.failure(of: result) }
                guard PQresultStatus(result) == PGRES_SINGLE_TUPLE else { continue }
                onRow((0..<PQnfields(result)).map { String(cString: PQgetvalue(result, 0, $0)) })
            }
            if let failure { throw failure }
        }
    }

    private func failure(of result: OpaquePointer?) -> DatabaseError {
        let state = PQresultErrorField(result, Int32(UInt8(ascii: "C"))).map { String(cString: $0) }
        return DatabaseError(state: state ?? "", message: String(cString: PQerrorMessage(self.handle)))
    }

    private func onQueue(_ work: @escaping @Sendable () throws -> Void) async throws {
        try await withCheckedThrowingContinuation { caller in
            self.queue.async { caller.resume(with: Result(catching: work)) }
        }
    }
}
