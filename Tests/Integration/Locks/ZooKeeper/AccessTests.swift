// SPDX-License-Identifier: Apache-2.0

import Holdfast
import HoldfastCore
import HoldfastTestSupport
import HoldfastTesting
import Testing
import ZooKeeperTestSupport

@testable import HoldfastZooKeeper

/// What users may do, and what they are told of the rest.
@Suite("Users of ZooKeeper", .timeLimit(.minutes(15)))
struct AccessTests {
    @Test("With access=creator strangers can neither take, see nor free locks, and are told why", .row("Z12"))
    func access() async throws {
        let root = try await SharedRoot()
        let owner = try root.store(user: "anna:se%40cret@")
        let strangers = [try root.store(user: "bert:other@", "&access=creator"), try root.store()]
        try await Fixture.running([owner] + strangers) {
            let request = Fixture.request("private")
            try #require(try await owner.acquire(request).token != nil)
            for stranger in strangers {
                for call in [
                    { _ = try await stranger.acquire(Fixture.request("private")) },
                    { _ = try await stranger.status(of: "private") },
                    { _ = try await stranger.forceRelease("private") },
                    { _ = try await stranger.acquire(Fixture.request("beside")) },
                ] as [() async throws -> Void] {
                    let error = await #expect(throws: LockError.self) { try await call() }
                    #expect(error?.code == .storeRefused)
                    #expect(error?.message.contains("does not permit") == true)
                    #expect(error?.message.contains("se@cret") == false)
                }
            }
            let path = "\(root.path)/private"
            let name = try #require(await (try owner.connect()).reply(to: .children(of: path)).children.first)
            for stranger in strangers {
                let reply = await (try stranger.connect()).reply(to: .delete(path: "\(path)/\(name)"))
                #expect(reply.code == .noPermission)
            }
            #expect(try await owner.status(of: "private").holders.count == 1)
            #expect(try await owner.release(request.key) == .released)
        }
    }

    @Test("A store whose user is refused later tells its holders, and connects again", .row("Z12"))
    func refusedUser() async throws {
        let root = try await SharedRoot()
        let store = try root.store(user: "anna:secret@")
        let signals = Signals(of: store)
        let request = Fixture.request("refused")
        try #require(try await store.acquire(request).token != nil)
        let connection = try await store.connect().connection
        // ZOO_AUTH_FAILED_STATE: servers with digest authentication take every user, so the library is spoken for.
        CallbackTable.shared.changed(connection.handle.number, to: -113)
        #expect(await signals.first(within: .seconds(60)) { $0 == .lost(request.id, .expired) } != nil)
        let session = "sid=0x\(String(UInt64(bitPattern: connection.id), radix: 16)),"
        try await eventually("still connected") { try !root.server.command("cons").contains(session) }
        try await Fixture.running([store]) {
            try await eventually { (try? await store.acquire(Fixture.request("x")).token) != nil }
        }
    }

    @Test("What a user may not read is counted, and a root that it may not read is an error")
    func hidden() async throws {
        let root = try await SharedRoot()
        let (other, anna, bert) = (
            try root.store(), try root.store(user: "anna:a@"), try root.store(user: "bert:b@")
        )
        try await Fixture.running([other, anna, bert]) {
            // The root is everybody's.
            _ = try await other.acquire(Fixture.request("open"))
            _ = try await anna.acquire(Fixture.request("team/job"))
            let page = try await bert.survey("*", after: nil)
            #expect(page.resources.map(\.resource) == ["open"])
            #expect(page.hidden == 1)
            #expect(try await anna.survey("*", after: nil).hidden == 0)
        }
        let rooted = try ZooKeeperLockStore(
            url: "zookeeper://bert:b@\(root.server.hosts)\(root.path)/team?sharing=no&session=60s&timeout=60s"
        )
        try await Fixture.running([rooted]) {
            let error = await #expect(throws: LockError.self) { _ = try await rooted.survey("*", after: nil) }
            #expect(error?.code == .storeRefused)
        }
    }

    @Test("Deadlocks of each user are found below one root, whoever was there first")
    func deadlocks() async throws {
        let root = try await SharedRoot()
        let keeper = try root.store()
        try await Fixture.running([keeper]) {
            _ = try await keeper.acquire(Fixture.request("open"))
            for user in ["anna:a@", "bert:b@"] {
                let names = [Resource("\(user.prefix(4))/1"), Resource("\(user.prefix(4))/2")]
                try await root.withService(user: user) { locks in
                    let victims = Cell(0)
                    try await withThrowingTaskGroup(of: Void.self) { group in
                        let arrived = Cell(0)
                        for order in [names, names.reversed()] {
                            group.addTask {
                                do {
                                    try await locks.withLock(order[0]) { _ in
                                        arrived.add(1)
                                        while arrived.value < 2 { try await Task.sleep(for: .milliseconds(5)) }
                                        try await locks.withLock(order[1], waitingAtMost: .seconds(60)) { _ in }
                                    }
                                } catch let error as LockError where error.code == .deadlock {
                                    victims.add(1)
                                }
                            }
                        }
                        try await group.waitForAll()
                    }
                    #expect(victims.value == 1, "\(user)")
                }
            }
        }
    }

    @Test("A user that may not see who waits is told that deadlocks are not found")
    func noDeadlocks() async throws {
        let root = try await SharedRoot()
        let (anna, other) = (try root.store(user: "anna:a@"), try root.store())
        try await Fixture.running([anna, other]) {
            _ = try await other.acquire(Fixture.request("open"))
            #expect(await other.diagnose().contains { $0.name == "deadlocks" && $0.severity == .ok })
            try await anna.createParents(of: other.waitsNode, in: anna.connect())
            #expect(await other.diagnose().contains { $0.name == "deadlocks" && $0.severity == .warning })
            #expect(await anna.diagnose().contains { $0.name == "deadlocks" && $0.severity == .ok })
        }
    }
}
