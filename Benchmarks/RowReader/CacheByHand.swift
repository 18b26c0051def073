// SPDX-License-Identifier: Apache-2.0
import CHiredis
import Foundation

/// `GET`, the query and `SET` on Redis, without invalidation and without protection from stampedes.
struct CacheByHand: Sendable {
    private let pool: ConnectionPool<UnsafeMutablePointer<redisContext>>
    private let database: Database

    init(redisPort: Int32, database: Database) {
        self.pool = ConnectionPool { redisConnect("127.0.0.1", redisPort) }
        self.database = database
    }

    func product(_ id: Int) async throws -> Product {
        if let data = await self.send(["GET", "p\(id)"]) {
            return try JSONDecoder().decode(Product.self, from: data)
        }
        let product = await self.database.product(id)
        let json = String(decoding: try JSONEncoder().encode(product), as: UTF8.self)
        _ = await self.send(["SET", "p\(id)", json, "EX", "300"])
        return product
    }

    private func send(_ command: [String]) async -> Data? {
        await self.pool.withConnection { connection in
            let copies = command.map { strdup($0) }
            var words = copies.map { UnsafePointer($0) }
            let answer = redisCommandArgv(connection, Int32(command.count), &words, nil)
            for copy in copies {
                free(copy)
            }
            guard let answer else { preconditionFailure("Redis does not answer") }
            defer { freeReplyObject(answer) }
            let reply = answer.assumingMemoryBound(to: redisReply.self).pointee
            return reply.type == REDIS_REPLY_STRING ? Data(bytes: reply.str, count: reply.len) : nil
        }
    }
}
