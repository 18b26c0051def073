// SPDX-License-Identifier: Apache-2.0

import HoldfastCache
import HoldfastCore
import HoldfastRedisClient
import Synchronization

/// Recognises entries that a server has read from a snapshot when it started.
///
/// A snapshot lacks the removals and invalidations that came after it, and a server does not tell whether there were
/// any. An append-only file has them all.
final class RestoredEntries: Sendable {
    /// How many runs of servers to remember.
    private static let maximumRuns = 1024

    /// By the id of a run of a server, the version below which its entries are from a snapshot.
    private let limits = Mutex<[String: UInt64]>([:])

    /// Returns whether an entry of a server is from a snapshot.
    ///
    /// Takes one round trip for each run of a server that has entries from before its start.
    func contains(_ version: UInt64, of master: RedisMaster, client: RedisClient) async throws(LockError) -> Bool {
        // A new connection may lead to another run of the server.
        if master.connection.uptime == nil { _ = try await client.run(["TIME"], on: .master(master)) }
        let report = master.connection.report
        guard let run = report.id, let clock = report.clock, Duration.microseconds(version) < clock - report.uptime
        else { return false }
        if let limit = self.limits.withLock({ $0[run] }) { return version < limit }
        let limit = Self.limit(of: try await client.run(["INFO"], on: .master(master)).text ?? "")
        self.limits.withLock { limits in
            if limits.count >= Self.maximumRuns { limits = [:] }
            limits[run] = limit
        }
        return version < limit
    }

    /// Returns the start of a server in µs; 0 if it has read no snapshot.
    private static func limit(of info: String) -> UInt64 {
        func number(_ name: String) -> UInt64? { Handshake.field(name, of: info).flatMap { UInt64($0) } }
        let restored = number("rdb_last_load_keys_loaded")
        guard number("aof_enabled") != 1, restored != 0, let now = number("server_time_usec"), now < 1 << 62,
            let uptime = number("uptime_in_seconds"), uptime <= now / 1_000_000
        else { return 0 }
        // The start is known to the second. Versions before 7 do not tell whether they began empty, so they keep what
        // was written in that second.
        return (now / 1_000_000 - uptime + (restored == nil ? 0 : 1)) * 1_000_000
    }
}

extension RedisCacheTier {
    /// Whether a cache must not rely on a version of a key, because it is from a snapshot.
    ///
    /// Other users of the tier, such as a store of sessions, cannot load their values again, and keep them.
    func isRestored(_ version: UInt64, at key: String) async throws(LockError) -> Bool {
        guard version != 0 else { return false }
        let master: RedisMaster =
            switch self.connection.access.servers {
            case .one(let master): master
            case .cluster(let cluster): try await cluster.master(of: RedisSlot(of: key))
            }
        return try await self.restored.contains(version, of: master, client: self.client)
    }

    /// Replaces the records of a snapshot by tombstones, whose versions a write can be based on.
    func removingRestored(_ entries: [TierEntry], at keys: [String], for purpose: TierReadPurpose)
        async throws(LockError) -> [TierEntry]
    {
        guard purpose != .storage else { return entries }
        var entries = entries
        for (index, key) in keys.enumerated() where try await self.isRestored(entries[index].version, at: key) {
            entries[index].payload = nil
            guard purpose != .inspection else { continue }
            // If the server accepts no writes, the read still succeeds.
            let answer = try? await self.remove(
                at: key,
                keepFor: purpose.reservation ?? .seconds(60),
                awaitsReplicas: false
            )
            if let version = answer?.reply.version { entries[index] = TierEntry(payload: nil, version: version) }
        }
        return entries
    }
}
