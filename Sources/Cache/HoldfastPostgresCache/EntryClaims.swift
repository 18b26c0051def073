// SPDX-License-Identifier: Apache-2.0

import Holdfast
import HoldfastCache
import HoldfastCore
import HoldfastKeyValue
import HoldfastPostgresClient
import HoldfastSystem

/// The claims of loads in the rows of `cache_entries`; see `claims.sql`.
struct EntryClaims: TierClaimStore {
    /// A row of `cache_claim_v3`.
    private struct Reply {
        private let fields: [String]

        init(_ row: String) throws {
            self.fields = row.parts(between: "\t", most: 4)
            guard self.fields.count == 4 else { throw CacheSchema.unreadable }
        }

        var result: String { self.fields[3] }

        /// The claim of another claimant.
        var holder: Holder? {
            var record = Claimant.Record.decode(self.fields[0].utf8)
            record?.token = UInt64(self.fields[1])
            return record?.holder(remaining: Int32(self.fields[2]).map { .milliseconds($0) })
        }

        /// Returns who has the claim; `nil` if nobody has.
        func claim(version: UInt64? = nil) -> ClaimReply? {
            guard let token = UInt64(self.fields[1]) else { return nil }
            guard self.fields[0] == "=" else { return .held(by: self.holder?.reference) }
            return .granted(FencingToken(rawValue: token), version: version)
        }
    }

    let signals: ClaimSignals
    private let tier: KeyValueTier
    private let table: EntryTable
    private let sweeper: EntrySweeper
    private let pool: PostgresPool
    private let commands: WriteBatcher

    init(of tier: KeyValueTier, table: EntryTable, sweeper: EntrySweeper, in pool: PostgresPool) {
        self.tier = tier
        self.table = table
        self.sweeper = sweeper
        self.pool = pool
        self.signals = ClaimSignals(in: pool)
        let commands = BlockedRows.Commands(of: CacheSchema.script, trial: "holdfast.cache_claim_v3($1)") { command in
            // Some verbs lock no row.
            command.parts(between: "\t", most: 3).prefix(2).joined(separator: "\t")
        }
        let blocked = BlockedRows(of: commands, in: pool, priority: .cache)
        self.commands = WriteBatcher(avoiding: blocked, gathers: true, mergesEqualCommands: true) {
            batch,
            timeout throws(PostgresFailure) in
            try await pool.call(
                "cache_claim_v3(\(timeout.applied(before: "$1")))",
                binding: [batch.lines],
                in: batch.turn
            )
        }
    }

    var endOfClaim: ClaimSignal { self.signals.areArriving ? .signalOfStore : .none }

    var isClaimedByReads: Bool { true }

    func subscribe(_ event: Wakeup) -> SignalSubscription { self.signals.subscribe(event) }

    /// Reads items, the first of which are the entries of keys, and claims the keys that have none.
    func get(_ names: [String], claiming keys: [String], for claimant: Claimant) async throws
        -> (items: [KeyValueItem], claims: [String: ClaimReply])
    {
        let read = Self.command("read", of: claimant)
        let replies: [Reply]
        do {
            replies = try await self.send(names.enumerated().map { "\($1)\t\($0 < keys.count ? read : "get")" })
        } catch let error as CacheError where (error.underlying as? PostgresFailure)?.mayAllowReads == true {
            return (try await self.table.get(names), [:])
        }
        var claims: [String: ClaimReply] = [:]
        for (key, reply) in zip(keys, replies) { claims[key] = reply.claim() }
        if replies.contains(where: { $0.result == "?" }) { return (try await self.table.get(names), claims) }
        return (try zip(names, replies).map { try EntryTable.item(named: $0, in: $1.result) }, claims)
    }

    func claim(_ requests: [ClaimRequest], for claimant: Claimant) async throws -> [ClaimReply] {
        let command = Self.command("claim", of: claimant)
        let replies = try await self.send(command, for: requests.map(\.key), in: claimant.namespace)
        return zip(requests, replies).map { request, reply in
            reply.claim(version: UInt64(reply.result, radix: 16) == request.seen ? request.seen : nil) ?? .held(by: nil)
        }
    }

    func renew(_ keys: [String], for claimant: Claimant) async throws {
        _ = try await self.send(Self.command("renew", of: claimant), for: keys, in: claimant.namespace)
    }

    func end(_ keys: [String], for claimant: Claimant, with outcome: ClaimOutcome) async throws -> [String] {
        // The write of an entry has ended its claim.
        guard outcome != .stored else { return [] }
        let command = Self.command("end", of: claimant) + (outcome.dismissesWaiters ? "\t\(outcome.rawValue)" : "")
        _ = try await self.send(command, for: keys, in: claimant.namespace)
        // The server notifies the waiters.
        return []
    }

    /// The server ends a claim with each write of its entry.
    func write(_ writes: [TierWrite], in namespace: String) async throws -> [ClaimedWriteReply] {
        defer { self.sweeper.count(writes, in: namespace) }
        return try await self.tier.write(writes, in: namespace).map { ClaimedWriteReply($0) }
    }

    func claimedKeys() async throws -> [ClaimedKey] {
        var claimed: [ClaimedKey] = []
        for names in try await EntryInventory(pool: self.pool).claimedItems().chunked(by: CacheLimits.maximumBatch) {
            for (name, reply) in zip(names, try await self.send(names.map { "\($0)\tstatus" })) {
                guard let item = ItemName(text: name), let key = item.key, let holder = reply.holder else { continue }
                claimed.append(ClaimedKey(as: Resource(loadOf: key, in: item.namespace), by: holder))
            }
        }
        return claimed
    }

    func holders(of keys: [String], in namespace: String, isWaiting: Bool) async throws -> [Holder?] {
        try await self.send(isWaiting ? "await" : "status", for: keys, in: namespace).map(\.holder)
    }

    func outcomes(of keys: [String], in namespace: String, within time: Duration) async throws -> [ClaimOutcome?] {
        try await self.send("outcome\t\(time.millisecondsRoundedUp)", for: keys, in: namespace).map {
            ClaimOutcome(rawValue: $0.result)
        }
    }

    private static func command(_ verb: String, of claimant: Claimant) -> String {
        "\(verb)\t\(claimant.lease.millisecondsRoundedUp)\t\(claimant.json)"
    }

    private func send(_ command: String, for keys: [String], in namespace: String) async throws -> [Reply] {
        try await self.send(keys.map { "\(ItemName.entry($0, in: namespace))\t\(command)" })
    }

    private func send(_ lines: [String]) async throws -> [Reply] {
        try await self.pool.reporting { try await self.commands.send(lines) }.map(Reply.init)
    }
}

extension PostgresFailure {
    /// Whether the server has refused a write: for a right, a full disk, or because it is read-only.
    fileprivate var mayAllowReads: Bool { self.isRefusal || ["53100", "25006"].contains(self.state) }
}
