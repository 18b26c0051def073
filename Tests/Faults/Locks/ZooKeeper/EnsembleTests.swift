// SPDX-License-Identifier: Apache-2.0

import Holdfast
import HoldfastCore
import HoldfastTestSupport
import HoldfastTesting
import HoldfastZooKeeper
import Testing
import ZooKeeperTestSupport

/// Three servers, of which some fail.
@Suite("A ZooKeeper ensemble", .fault, .timeLimit(.minutes(15)), .serialized)
struct EnsembleTests {
    /// With a session that outlives an election on a busy machine, unless a test waits for its end.
    private static func url(_ ensemble: ZooKeeperEnsemble, session: String = "20s") -> String {
        "zookeeper://\(ensemble.hosts)/locks?sharing=no&session=\(session)&tick=200ms&timeout=2s"
    }

    /// What a call may take that cannot be answered: its time limit, and a quarter more.
    private static let errorLimit: Duration = .seconds(2.5)

    @Test("a leader that is killed costs no lock, in 20 rounds", .row("Z4"))
    func leaderKilled() async throws {
        let ensemble = try await ZooKeeperEnsemble()
        try await withLockService(store: try ZooKeeperLockStore(url: Self.url(ensemble))) { locks in
            let lease = try await locks.acquire("kept")
            for round in 0..<20 {
                let leader = try #require(ensemble.leader)
                leader.kill()
                try await eventually("round \(round): no new leader") {
                    (try? await lease.renew()) != nil
                }
                try lease.checkValid()
                let other = try await locks.acquire("other", waitingAtMost: .seconds(10))
                await other.release()
                try await leader.start()
            }
            #expect(try await locks.holders(of: "kept").first?.fencingToken == lease.fencingToken)
            let reply = await lease.release()
            #expect(reply == .released)
        }
    }

    @Test("a read-only server opens no session, and locks are granted again when a majority is back")
    func onlyReads() async throws {
        let ensemble = try await ZooKeeperEnsemble(.plain, readsAlone: true)
        ensemble.servers[0].kill()
        ensemble.servers[1].kill()
        try await eventually("it does not let read") {
            ensemble.servers[2].mode == "read-only"
        }
        let store = try ZooKeeperLockStore(url: Self.url(ensemble))
        try await Fixture.running([store]) {
            let request = Fixture.request("x")
            try await measure("the error of a read-only server", within: Self.errorLimit) {
                let asked = ContinuousClock.now
                let error = await #expect(throws: LockError.self) { _ = try await store.acquire(request) }
                #expect(error?.code == .storeUnavailable)
                return asked.duration(to: .now)
            }
            #expect(ensemble.servers[2].mode == "read-only")
            try ensemble.servers[0].launchAgain()
            try ensemble.servers[1].launchAgain()
            try await eventually("no leader") { ensemble.leader != nil }
            try await eventually("nothing is granted") {
                if case .granted? = try? await store.acquire(request) { true } else { false }
            }
        }
    }

    @Test("without a majority, calls fail in time, and locks are granted again when it is back", .row("Z6"))
    func majorityLost() async throws {
        let ensemble = try await ZooKeeperEnsemble()
        let store = try ZooKeeperLockStore(url: Self.url(ensemble))
        let answers = Cell<[Duration]>([])
        try await Fixture.running([store]) {
            try await measure("the first lock after the restart of two of three servers", within: .seconds(3)) {
                let (first, second) = (Fixture.request("first"), Fixture.request("second"))
                _ = try await Fixture.insist(store, first)
                ensemble.servers[0].kill()
                ensemble.servers[1].kill()
                let asked = ContinuousClock.now
                let error = await #expect(throws: LockError.self) { _ = try await store.acquire(second) }
                #expect(error?.code == .storeUnavailable)
                answers.value.append(asked.duration(to: .now))
                // Nor does any other call wait for a majority, and none says what it cannot know.
                let again = ContinuousClock.now
                async let renewed = store.renew([Renewal(key: first.key, lease: .seconds(2))])
                async let withdrawn = try? store.withdraw(Fixture.request("third").key)
                async let status = try? store.status(of: "first")
                if let replies = try? await renewed { #expect(replies == [.unknown]) }
                _ = await withdrawn
                #expect(await status == nil)
                answers.value.append(again.duration(to: .now))
                let started = ContinuousClock.now
                try ensemble.servers[0].launchAgain()
                try ensemble.servers[1].launchAgain()
                try await eventually("nothing is granted") { (try? await store.acquire(second).token) != nil }
                let time = started.duration(to: .now)
                #expect(try await store.status(of: "second").holders.count == 1)
                for request in [first, second] { _ = try await store.release(request.key) }
                return time
            }
            try await measure("the error without a majority", within: Self.errorLimit, tries: 1) { answers.value }
        }
    }

    @Test("a leader that hangs costs no lock, whichever server a client uses", .row("Z5"))
    func leaderSilent() async throws {
        let ensemble = try await ZooKeeperEnsemble()
        for round in 0..<5 {
            let leader = try #require(ensemble.leader)
            // Who knows the tick believes for longer, and here for longer than a new leader takes.
            let url = "zookeeper://\(ensemble.hosts)/locks?sharing=no&session=10s&tick=200ms&timeout=2s"
            try await withLockService(store: try ZooKeeperLockStore(url: url)) { locks in
                let lease = try await locks.acquire("kept")
                leader.pause()
                defer { leader.resume() }
                try await eventually("round \(round): no new leader") {
                    (try? await lease.renew()) != nil
                }
                try lease.checkValid()
                #expect(try await locks.holders(of: "kept").first?.fencingToken == lease.fencingToken)
                let reply = await lease.release()
                #expect(reply == .released)
            }
            try await eventually("round \(round): the old leader does not follow") {
                leader.mode == "follower"
            }
        }
    }

    @Test(
        "a leader that is cut off from the other servers costs no lock, whichever server a client uses",
        .row("Z5")
    )
    func leaderCutOff() async throws {
        let ensemble = try await ZooKeeperEnsemble(.severable)
        // Two servers that were never connected to each other may ask for votes at longer and longer intervals.
        let url = "zookeeper://\(ensemble.hosts)/locks?sharing=no&session=60s&tick=200ms&timeout=2s"
        for round in 0..<4 {
            let leader = try #require(ensemble.leader)
            let beside = ensemble.servers.filter { $0 !== leader }.map(\.hosts).joined(separator: ",")
            let elsewhere = "zookeeper://\(beside)/locks?sharing=no&session=60s&tick=200ms&timeout=2s"
            // First a connection to the leader, and another where it has to be.
            let store = try ZooKeeperLockStore(url: url)
            try await withLockService(store: store) { locks in
                try await withLockService(store: try ZooKeeperLockStore(url: elsewhere)) { others in
                    let lease = try await locks.acquire("kept")
                    let theirs = try await others.acquire("theirs")
                    ensemble.cutOff(leader)
                    for held in [lease, theirs] {
                        try await eventually("round \(round): not renewed") {
                            (try? await held.renew()) != nil
                        }
                        try held.checkValid()
                    }
                    #expect(ensemble.servers.contains { $0 !== leader && $0.mode == "leader" }, "round \(round)")
                    ensemble.reunite()
                    #expect(try await others.holders(of: "kept").first?.fencingToken == lease.fencingToken)
                    #expect(try await locks.holders(of: "theirs").first?.fencingToken == theirs.fencingToken)
                    for held in [lease, theirs] { #expect(await held.release() == .released, "round \(round)") }
                }
            }
            try await eventually("round \(round): the old leader does not follow") {
                leader.mode == "follower"
            }
        }
    }

    @Test("a follower that lags grants no lock too early, and reports the current holders", .row("Z10"))
    func lagging() async throws {
        let ensemble = try await ZooKeeperEnsemble(.lagging(.milliseconds(200)))
        let (late, others) = (ensemble.servers[0], ensemble.servers[1...].map(\.hosts).joined(separator: ","))
        try #require(late.mode == "follower")
        let inside = Cell(0)
        let turns = Cell(0)
        try await withThrowingTaskGroup(of: Void.self) { group in
            for hosts in [late.hosts, others] {
                group.addTask {
                    try await Fixture.withService(hosts, "&session=10s") { locks in
                        for _ in 0..<20 {
                            try await locks.withLock("lag", waitingAtMost: .seconds(60)) { lease in
                                try lease.checkValid()
                                inside.add(1)
                                #expect(inside.value == 1)
                                try await Task.sleep(for: .milliseconds(2))
                                inside.add(-1)
                                turns.add(1)
                            }
                        }
                    }
                }
            }
            try await group.waitForAll()
        }
        #expect(turns.value == 40)
        let (there, here) = (try Fixture.store(late.hosts), try Fixture.store(others))
        try await Fixture.running([there, here]) {
            // Connected, so that only the answer is late.
            #expect(try await there.status(of: "seen").isFree)
            for round in 0..<10 {
                let request = Fixture.request("seen")
                guard case .granted = try await Fixture.insist(here, request) else { return }
                #expect(try await there.status(of: "seen").holders.count == 1, "round \(round)")
                #expect(try await here.release(request.key) == .released)
                // A release is over when it is on its way.
                _ = try await here.status(of: "seen")
                #expect(try await there.status(of: "seen").isFree, "round \(round)")
            }
        }
    }

    @Test("a leader that hangs: no two clients hold the lock at the same time, and grants continue", .row("Z5"))
    func leaderFrozen() async throws {
        let ensemble = try await ZooKeeperEnsemble()
        let inside = Cell(0)
        let turns = Cell(0)
        let stop = Cell(false)
        try await withThrowingTaskGroup(of: Void.self) { group in
            for _ in 0..<2 {
                group.addTask {
                    let store = try ZooKeeperLockStore(url: Self.url(ensemble, session: "6s"))
                    try await withLockService(store: store) { locks in
                        while !stop.value {
                            do {
                                try await locks.withLock("frozen", waitingAtMost: .seconds(5)) { lease in
                                    guard (try? lease.checkValid()) != nil else { return }
                                    inside.value += 1
                                    #expect(inside.value == 1)
                                    try? await Task.sleep(for: .milliseconds(20))
                                    inside.value -= 1
                                    turns.value += 1
                                }
                            } catch is LockError {
                                try await Task.sleep(for: .milliseconds(50))
                            }
                        }
                    }
                }
            }
            try await eventually("nobody holds") { turns.value > 10 }
            let leader = try #require(ensemble.leader)
            leader.pause()
            let before = turns.value
            try await eventually("nobody goes on") { turns.value > before + 10 }
            leader.resume()
            let after = turns.value
            try await eventually("nobody goes on afterwards") { turns.value > after + 10 }
            stop.value = true
            try await group.waitForAll()
        }
    }
}
