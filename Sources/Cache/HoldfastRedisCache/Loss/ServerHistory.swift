// SPDX-License-Identifier: Apache-2.0

package import HoldfastRedisClient

/// Where the data of a server comes from, and which writes it has, by a reply to `INFO`.
///
/// A replication id names a sequence of writes, and an offset a position in it. A promoted replica begins a new sequence,
/// and reports the id of its former master with the offset up to which it has followed. The type is a pure value.
package struct ServerHistory: Sendable, Hashable {
    /// Where a server has got its data from.
    package enum Source: Sendable, Hashable {
        /// It has started empty.
        case nothing
        /// A snapshot, which lacks the changes after it. Versions below the limit, its start in µs, are from there.
        case snapshot(limit: UInt64)
        /// Its append-only file.
        case appendOnlyFile
        /// A master that it has followed.
        case master
    }

    /// What has become of the writes that a server had at an earlier time.
    package enum Verdict: Sendable, Hashable {
        /// This server has them all.
        case kept
        /// It lacks the last ones.
        case lost
        /// It has started anew, so its ``ServerHistory/source`` decides.
        case restarted
        /// Ids and offsets do not tell.
        case unknown
    }

    /// The id of this run of the server.
    package let run: String
    /// The source of its data.
    package internal(set) var source: Source
    /// The replication id.
    let id: String
    /// The replication id before the last promotion or restart; `nil` if there is none.
    let formerID: String?
    let isMaster: Bool
    private var offset: UInt64
    /// The first offset of the former sequence that the server lacks.
    private let formerEnd: UInt64
    /// Whether the offset counts, which it does once the server has had a replica.
    private let hasBacklog: Bool
    private let isClusterNode: Bool
    /// When the offset was read, and the latest possible start of the server.
    private var readAt: ContinuousClock.Instant
    private let startedBy: ContinuousClock.Instant

    /// Reads the default sections of `INFO`, which have arrived at a time; `nil` if they lack ids or the offset.
    package init?(_ info: ServerInfo, at time: ContinuousClock.Instant) {
        guard let run = info["run_id"], let id = info["master_replid"], let offset = info.number("master_repl_offset")
        else { return nil }
        (self.run, self.id, self.offset) = (run, id, offset)
        self.readAt = time
        // The server rounds its uptime up or down.
        self.startedBy = time - .seconds(Int64(min(info.number("uptime_in_seconds") ?? 0, 1 << 31)) - 1)
        self.formerEnd = info.number("second_repl_offset") ?? 0
        self.formerID = self.formerEnd > 0 ? info["master_replid2"] : nil
        self.isMaster = info["role"] == "master"
        self.hasBacklog = info.number("repl_backlog_active") == 1
        self.isClusterNode = info.number("cluster_enabled") == 1
        // Since Redis 7, a master that has read a snapshot has a former id too, and a replica counts what it receives.
        let hasFollowed =
            info.number("total_net_repl_input_bytes").map { $0 > 0 } ?? (self.formerID != nil || !self.isMaster)
        self.source = hasFollowed ? .master : Self.source(atStart: info)
    }

    private static func source(atStart info: ServerInfo) -> Source {
        guard info.number("aof_enabled") != 1 else { return .appendOnlyFile }
        let loaded = info.number("rdb_last_load_keys_loaded")
        guard loaded != 0, let now = info.number("server_time_usec"), now < CacheRecord.highestVersion / 2,
            let uptime = info.number("uptime_in_seconds"), uptime <= now / 1_000_000
        else { return .nothing }
        // The start is known to the second. Versions before 7 do not tell whether they began empty, so they keep what
        // was written in that second.
        return .snapshot(limit: (now / 1_000_000 - uptime + (loaded == nil ? 0 : 1)) * 1_000_000)
    }

    /// Returns the history at a later reply to `INFO replication`; `nil` if more than the offset has changed.
    func advanced(to info: ServerInfo, at time: ContinuousClock.Instant) -> ServerHistory? {
        guard info["master_replid"] == self.id, (info["role"] == "master") == self.isMaster,
            let offset = info.number("master_repl_offset")
        else { return nil }
        var later = self
        (later.offset, later.readAt) = (offset, time)
        return later
    }

    /// Returns whether this server has the writes that it or its predecessor had earlier.
    package func verdict(on earlier: ServerHistory) -> Verdict {
        if self.id == earlier.id { return self.offset >= earlier.offset ? .kept : .lost }
        let hasStartedAnew = self.source != .master && self.source != .appendOnlyFile
        if self.run != earlier.run, hasStartedAnew, self.startedBy >= earlier.readAt { return .restarted }
        if self.formerID == earlier.id { return self.formerEnd > earlier.offset ? .kept : .lost }
        // A master takes a new id when it gets its first replica, and some time after the last one has gone.
        if self.run == earlier.run, self.isMaster, self.formerID == nil { return .kept }
        // The id may have changed in that way before a failover, and a cluster may have moved the keys.
        return !earlier.hasBacklog || self.source == .appendOnlyFile || self.isClusterNode ? .unknown : .lost
    }
}
