// SPDX-License-Identifier: Apache-2.0

import Foundation
import HoldfastTesting

/// A Redis at an address that is 2 ms away and follows a failover, like that of a managed service.
final class DistantRedis {
    private var master: RedisDeployment
    private let address: FaultProxy

    init() async throws {
        self.master = try await RedisDeployment()
        self.address = try FaultProxy(to: self.master.ports[0], isFramed: false)
        self.connect()
    }

    var url: String { "redis://127.0.0.1:\(self.address.port)" }

    /// The faults of one server that lose nothing, and a failover.
    var faults: [ServerFault] {
        let ofMaster = self.master.faults.enumerated().filter { $0.element.loss == nil }.map { index, fault in
            ServerFault(name: fault.name) { try await self.master.faults[index].cause($0, $1) }
        }
        return ofMaster + [
            ServerFault(name: "a replica takes over") { duration, _ in try await self.failOver(in: duration) }
        ]
    }

    /// Returns the bytes of the keys, of which those count together that differ only in their cache and numbers.
    func sizes() throws -> [String: Int] {
        let script = """
            local sizes = {}
            for _, key in ipairs(redis.call('KEYS', '*')) do
                local kind = key:gsub('%b{}', '{*}'):gsub(':%x+$', ':*'):gsub('/%d+', '/*')
                sizes[kind] = (sizes[kind] or 0) + (redis.call('MEMORY', 'USAGE', key, 'SAMPLES', 0) or 0)
            end
            return cjson.encode(sizes)
            """
        let reply = try self.master.servers[0].execute("EVAL", script, "0")
        return try JSONDecoder().decode([String: Int].self, from: Data(reply.utf8))
    }

    func commands() throws -> Int { try Self.figure("total_commands_processed", of: self.master.servers[0]) }

    private func connect() {
        self.address.pass()
        self.address.slow(by: .milliseconds(1) ... .milliseconds(1))
    }

    private func failOver(in duration: Duration) async throws {
        let successor = try await RedisDeployment()
        let (old, new) = (self.master.servers[0], successor.servers[0])
        try old.execute("CONFIG", "SET", "repl-diskless-sync-delay", "0")
        try new.execute("REPLICAOF", "127.0.0.1", "\(old.port)")
        try await successor.require("the replica is linked") { new.isLinked }
        self.address.refuse()
        try await Task.sleep(for: duration)
        let offset = try Self.figure("master_repl_offset", of: old)
        try await successor.require("the replica has all writes") {
            try Self.figure("master_repl_offset", of: new) >= offset
        }
        old.kill()
        try new.execute("REPLICAOF", "NO", "ONE")
        self.master = successor
        self.address.redirect(to: new.port)
        self.connect()
    }

    private static func figure(_ name: String, of server: RedisServer) throws -> Int {
        let line = try server.execute("INFO").split(whereSeparator: \.isNewline).first { $0.hasPrefix("\(name):") }
        guard let number = line.flatMap({ Int($0.dropFirst(name.count + 1)) }) else {
            throw Failure("Redis has no \(name)")
        }
        return number
    }
}
