// SPDX-License-Identifier: Apache-2.0

import HoldfastRedisCache
import HoldfastRedisClient
import Testing

@Suite("What a Redis master has lost")
struct ServerHistoryTests {
    private static let start = ContinuousClock.now

    /// A master of Redis 7 with a replica, which has started empty an hour ago; a field without a value is left out.
    private static func server(_ changes: String = "", after seconds: Int = 10) throws -> ServerHistory {
        let usual = """
            run_id:1 role:master master_replid:a master_replid2:0 master_repl_offset:100 second_repl_offset:-1 \
            repl_backlog_active:1 total_net_repl_input_bytes:0 rdb_last_load_keys_loaded:0 aof_enabled:0 \
            cluster_enabled:0 server_time_usec:5000500000 uptime_in_seconds:3600
            """
        let text = "\(usual) \(changes)".split(separator: " ").joined(separator: "\r\n")
        return try #require(ServerHistory(ServerInfo(text), at: self.start + .seconds(seconds)))
    }

    private static let promoted =
        "run_id:2 master_replid:b master_replid2:a total_net_repl_input_bytes:9 rdb_last_load_keys_loaded:5"
    private static let restarted = "run_id:2 master_replid:b uptime_in_seconds:3 rdb_last_load_keys_loaded:5"
    private static let version6 = "total_net_repl_input_bytes: rdb_last_load_keys_loaded:"

    private static let verdicts: [(what: String, before: String, after: String, verdict: ServerHistory.Verdict)] = [
        ("the same server", "", "master_repl_offset:150", .kept),
        ("a replica that lags", "", "run_id:2 role:slave total_net_repl_input_bytes:9 master_repl_offset:99", .lost),
        ("its first replica", "repl_backlog_active:0 master_repl_offset:0", "master_replid:b", .kept),
        ("a failover", "", "\(promoted) second_repl_offset:101", .kept),
        ("a failover that lacks a byte", "", "\(promoted) second_repl_offset:100 master_repl_offset:900", .lost),
        ("a failover of Redis 6", "", "\(promoted) \(version6) second_repl_offset:101 uptime_in_seconds:3", .kept),
        ("two failovers", "", "\(promoted) master_replid2:c second_repl_offset:900", .lost),
        ("a failover and back", "", "\(promoted) run_id:1 master_replid2:c second_repl_offset:900", .lost),
        (
            "a first replica takes over", "repl_backlog_active:0", "\(promoted) master_replid2:c second_repl_offset:1",
            .unknown
        ),
        ("another master of a cluster", "", "run_id:2 master_replid:b cluster_enabled:1", .unknown),
        ("an unrelated server", "", "run_id:2 master_replid:b", .lost),
        ("a snapshot", "", restarted, .restarted),
        ("a snapshot with the last offset", "", "\(restarted) master_replid2:a second_repl_offset:101", .restarted),
        ("an empty start", "", "\(restarted) rdb_last_load_keys_loaded:0", .restarted),
        ("an append-only file", "", "\(restarted) aof_enabled:1", .unknown),
    ]

    @Test(arguments: verdicts)
    func `ids and offsets decide`(what: String, before: String, after: String, verdict: ServerHistory.Verdict) throws {
        #expect(try Self.server(after).verdict(on: Self.server(before, after: 0)) == verdict)
    }

    private static let sources: [(String, ServerHistory.Source)] = [
        ("", .nothing),
        (restarted, .snapshot(limit: 4_998_000_000)),
        ("\(restarted) master_replid2:a second_repl_offset:101", .snapshot(limit: 4_998_000_000)),
        ("\(restarted) \(version6)", .snapshot(limit: 4_997_000_000)),
        ("\(restarted) aof_enabled:1", .appendOnlyFile),
        ("\(promoted) second_repl_offset:101", .master),
        ("\(promoted) \(version6) second_repl_offset:101", .master),
        ("\(restarted) uptime_in_seconds:18446744073709551615", .nothing),
    ]

    @Test(arguments: sources)
    func `the copy of a master is no snapshot`(fields: String, source: ServerHistory.Source) throws {
        #expect(try Self.server(fields).source == source)
    }

    // MARK: - Single changes

    private static func change(_ version: UInt64, on server: String? = "1") -> ChangeTrail.Change {
        ChangeTrail.Change(key: "k\(version)", version: version, server: server, keptUntil: nil)
    }

    @Test
    func `an offset stands only for the changes before it was read`() throws {
        let (master, successor) = (try Self.server(), try Self.server("\(Self.promoted) second_repl_offset:101"))
        var trail = ChangeTrail(at: nil)
        trail.add(Self.change(1))
        let copy = trail
        trail.add(Self.change(2))
        trail.advance(past: copy, to: master)
        #expect(!trail.isChecked && trail.verdict(by: successor, isNewConnection: true) == .unknown)
        #expect(trail.verdict(by: master, isNewConnection: true) == .kept)
        trail.advance(past: trail, to: master)
        #expect(trail.isChecked && trail.verdict(by: successor, isNewConnection: true) == .kept)
        #expect(trail.verdict(by: nil, isNewConnection: true) == .unknown)
        #expect(trail.verdict(by: nil, isNewConnection: false) == .kept)
    }

    @Test
    func `changes on the new master neither prove nor displace those on the old one`() throws {
        var trail = ChangeTrail(at: nil)
        trail.add(Self.change(1))
        for version in 2...200 as ClosedRange<UInt64> { trail.add(Self.change(version, on: "2")) }
        #expect(trail.witnesses(for: try Self.server(Self.promoted)) == [Self.change(1)])
        #expect(trail.witnesses(for: nil).count == ChangeTrail.capacity)
    }

    private static let findings: [(ServerHistory.Verdict, UInt64?, UInt64?, Bool)] = [
        (.lost, 10, 20, false), (.lost, 0, 20, false), (.lost, 10, 30, true), (.lost, nil, nil, true),
        (.unknown, 10, 19, true), (.unknown, 9, 30, true), (.unknown, 10, 0, true), (.unknown, 30, 30, false),
        (.unknown, nil, nil, false),
    ]

    @Test(arguments: findings)
    func `the keys of two changes with the versions 10 and 20 decide what an offset leaves open`(
        verdict: ServerHistory.Verdict,
        first: UInt64?,
        second: UInt64?,
        isLost: Bool
    ) {
        #expect(ChangeTrail.isLost(verdict, found: [(Self.change(10), first), (Self.change(20), second)]) == isLost)
    }

    // MARK: - A former master

    private static let doubts: [(String, Int, MasterDoubt?)] = [
        ("role:master", 0, nil), ("", 1, nil), ("role:slave", 0, .replaced), ("role:master", 1, .withoutReplicas),
        ("role:master\r\nmin_slaves_good_slaves:0", 0, .withoutReplicas),
        ("role:master\r\nslave0:ip=a,port=1,state=online,offset=5,lag=2", 1, nil),
        ("role:master\r\nslave0:ip=a,port=1,state=online,offset=5,lag=3", 1, .withoutReplicas),
        ("role:master\r\nslave0:ip=a,port=1,state=wait_bgsave,offset=0,lag=0", 1, .withoutReplicas),
    ]

    @Test(arguments: doubts)
    func `a master without its replicas may have been replaced`(info: String, replicas: Int, doubt: MasterDoubt?) {
        #expect(MasterDoubt(ServerInfo(info), replicas: replicas) == doubt)
    }
}
