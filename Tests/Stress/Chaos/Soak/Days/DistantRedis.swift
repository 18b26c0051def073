// SPDX-License-Identifier: Apache-2.0

import Foundation
import HoldfastTestSupport
import HoldfastTesting
import ShopAPI

/// Redis at addresses that are 2 ms away: one that follows a failover, like that of a managed service, or Redlock.
final class DistantRedis {
    let network: StoreNetwork
    private var masters: any RedisServers

    init(isRedlock: Bool) async throws {
        self.masters =
            isRedlock ? try await MajorityDeployment(restartGuard: .seconds(Shop.lease)) : try await RedisDeployment()
        self.network = try StoreNetwork(to: self.masters.ports, roundTrip: .milliseconds(2))
    }

    var url: String? { self.masters.url(through: self.network.ports) }
    var redlock: MajorityDeployment? { self.masters as? MajorityDeployment }

    /// The faults of one server that lose nothing, and a failover; Redlock must also bear the loss of a server.
    var faults: [ServerFault] {
        if let redlock = self.redlock {
            let stop = ServerFault(name: "a server stops") { try await redlock.restart.cause($0 + .seconds(5), $1) }
            return redlock.pauses + [stop, redlock.replacement]
        }
        let ofMaster = self.masters.faults.enumerated().filter { $0.element.loss == nil }.map { index, fault in
            ServerFault(name: fault.name) { try await self.masters.faults[index].cause($0, $1) }
        }
        return ofMaster + [
            ServerFault(name: "a replica takes over") { duration, _ in try await self.failOver(in: duration) }
        ]
    }

    /// A failover without a pause.
    var handOver: ServerFault {
        ServerFault(name: "the master hands over to a replica") { _, _ in try await self.failOver(in: .zero) }
    }

    func settle() async throws { _ = try await self.masters.settle() }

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
        return try self.masters.servers.reduce(into: [:]) { sizes, server in
            let reply = try server.execute("EVAL", script, "0")
            try sizes.merge(JSONDecoder().decode([String: Int].self, from: Data(reply.utf8)), uniquingKeysWith: +)
        }
    }

    func commands() throws -> Int {
        try self.masters.servers.map { try Self.figure("total_commands_processed", of: $0) }.reduce(0, +)
    }

    private func failOver(in duration: Duration) async throws {
        let successor = try await RedisDeployment()
        let (old, new) = (self.masters.servers[0], successor.servers[0])
        try old.execute("CONFIG", "SET", "repl-diskless-sync-delay", "0")
        try new.execute("REPLICAOF", "127.0.0.1", "\(old.port)")
        try await require("the replica is linked") { new.isLinked }
        self.network.proxies[0].refuse()
        try await Task.sleep(for: duration)
        let offset = try Self.figure("master_repl_offset", of: old)
        try await require("the replica has all writes") {
            try Self.figure("master_repl_offset", of: new) >= offset
        }
        old.kill()
        try new.execute("REPLICAOF", "NO", "ONE")
        self.masters = successor
        self.network.proxies[0].redirect(to: new.port)
        self.network.setLatency(adding: .zero)
    }

    private static func figure(_ name: String, of server: RedisServer) throws -> Int {
        let line = try server.execute("INFO").split(whereSeparator: \.isNewline).first { $0.hasPrefix("\(name):") }
        guard let number = line.flatMap({ Int($0.dropFirst(name.count + 1)) }) else {
            throw Failure("Redis has no \(name)")
        }
        return number
    }
}
