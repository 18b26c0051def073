// SPDX-License-Identifier: Apache-2.0

package import HoldfastRedis
package import HoldfastTestSupport
import HoldfastTesting

/// A part of the shared Redis server for one test: the keys of its locks begin with a prefix that no other test has.
package struct RedisSandbox: Sendable {
    package let server: RedisServer
    /// What the keys of the locks begin with.
    package let prefix: String

    /// Starts the shared server if no other test has done so.
    ///
    /// - Parameter start: What the prefix begins with.
    package init(_ start: String = "test") async throws {
        self.server = try await SharedServers.redis.value
        self.prefix = SharedServers.uniqueName(start) + ":"
    }

    /// The server's address with the prefix, and a timeout that a busy machine does not reach.
    ///
    /// - Parameters:
    ///   - credentials: User and password, such as `locks:secret`.
    ///   - settings: More settings, such as `executor=loop`.
    package func url(as credentials: String? = nil, _ settings: String...) -> String {
        let hex = self.prefix.utf8.map { byte in
            let digits = String(byte, radix: 16)
            return "%\(digits.utf8.count == 1 ? "0" : "")\(digits)"
        }
        let user = credentials.map { "\($0)@" } ?? ""
        let all = ["prefix=\(hex.joined())", "timeout=20s"] + settings
        return "redis://\(user)127.0.0.1:\(self.server.port)?\(all.joined(separator: "&"))"
    }

    /// A client of its own.
    package func store() throws -> RedisLockStore { try RedisLockStore(url: self.url()) }

    /// The key of a lock, which any Redlock client sees.
    package func key(_ lock: String) -> String { self.prefix + lock }

    /// A key with what else the store keeps of a lock, such as `h` for its record or `q` for its queue.
    package func key(_ lock: String, _ part: String) -> String { "hf:{\(self.prefix)\(lock)}:\(part)" }

    /// Sends a command as a foreign client would.
    @discardableResult
    package func execute(_ command: String...) throws -> String { try self.server.execute(command) }

    /// All keys that lie there.
    package func keys() throws -> [String] {
        let all = try self.server.execute("KEYS", "*").split(separator: "\n").map(String.init)
        return all.filter { $0.hasPrefix(self.prefix) || $0.hasPrefix("hf:{\(self.prefix)") }
    }

    /// The integer that a command gives.
    package func number(_ command: String...) throws -> Int? { Int(try self.server.execute(command)) }

    // MARK: - Users

    /// Makes a user of the server.
    ///
    /// - Returns: Its name; its password is ``password``.
    package func makeUser(_ rules: [String]) throws -> String { try Self.makeUser(rules, on: self.server) }

    /// The password of users that tests make.
    package static let password = "canary-password"

    /// Makes a user of a server.
    ///
    /// - Returns: Its name; its password is ``password``.
    package static func makeUser(_ rules: [String], on server: RedisServer) throws -> String {
        let name = SharedServers.uniqueName("user")
        let reply = try server.execute(["ACL", "SETUSER", name, "on", ">\(Self.password)"] + rules)
        guard reply == "OK" else { throw UserError(description: "\(rules): \(reply)") }
        return name
    }

    private struct UserError: Error, CustomStringConvertible {
        let description: String
    }

    /// Whether the server has refused something to a user.
    package static func hasRefused(_ user: String, on server: RedisServer) throws -> Bool {
        try server.execute("ACL", "LOG", "1000").contains(user)
    }
}
