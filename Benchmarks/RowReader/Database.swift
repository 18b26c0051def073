// SPDX-License-Identifier: Apache-2.0
import CPostgres
import Synchronization

struct Product: Codable, Sendable {
    var id: Int
    var version: Int
    var name: String
    var description: String
}

/// The source of the products, which counts its queries.
final class Database: Sendable {
    private let pool: ConnectionPool<OpaquePointer>
    private let query: String
    private let queries = Atomic(0)

    init(url: String, query: String) {
        self.pool = ConnectionPool { PQconnectdb(url) }
        self.query = query
    }

    var queryCount: Int { self.queries.load(ordering: .relaxed) }

    func product(_ id: Int) async -> Product {
        self.queries.add(1, ordering: .relaxed)
        return await self.pool.withConnection { connection in
            let result = "\(id)".withCString { PQexecParams(connection, self.query, 1, nil, [$0], nil, nil, 0) }
            defer { PQclear(result) }
            precondition(PQntuples(result) == 1, String(cString: PQerrorMessage(connection)))
            let column = { String(cString: PQgetvalue(result, 0, $0)) }
            return Product(id: id, version: Int(column(0)) ?? 0, name: column(1), description: column(2))
        }
    }
}
