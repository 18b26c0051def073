// SPDX-License-Identifier: Apache-2.0

import HoldfastCore
import Synchronization
import Testing

@testable import HoldfastZooKeeper

@Suite("Unusual answers of ZooKeeper")
struct AnswerTests {
    @Test("Ages that a server's clock makes absurd are told as long, or none, and stop nobody")
    func ages() throws {
        let store = try ZooKeeperLockStore(url: "zookeeper://h?sharing=no")
        let name = LockName(guid: "00", mode: .shared, standing: .held, sequence: 1, layout: .curator)
        for moment in [Int64.min, -1, 0, .max] {
            for created in [Int64.min, 0, .max] {
                let stat = NodeStat(created: 1, modified: 1, createdAt: created, session: 1, version: 0, children: 0)
                let reply = CallReply(code: .ok, stat: stat)
                let age = store.waiter(name, node: reply, at: moment).waitingFor
                #expect(age.map { abs($0.nanoseconds) < .max } == true)
                #expect((store.holder(name, node: reply, mode: .shared).heldFor?.nanoseconds ?? -1) >= 0)
            }
        }
    }

    @Test("A session that has moved to another server is a reason to try again")
    func moved() {
        let error = ServerCode(rawValue: -118).error(to: "create a node", at: "h:2181")
        #expect(error.code == .storeUnavailable)
    }

    @Test("The deletion queue keeps a node until a session has deleted it")
    func oldSessions() {
        let deletions = DeletionQueue(timeout: .seconds(1), layout: .curator)
        let handle = Handle(usesCreatorACL: false) { _ in }
        defer { handle.close() }
        deletions.delete("/x", over: nil)
        #expect(!deletions.isEmpty)
        deletions.retry(over: Session.Connection(epoch: 2, handle: handle, id: 0))
        #expect(!deletions.isEmpty, "the servers can revive the session of the node")
    }

    @Test("Kazoo's locks have a node that stays, since kazoo makes it once and does not look again")
    func containers() {
        // What a node is cannot be asked; a server takes a container away after a minute or more.
        #expect(ZooKeeperConfiguration.Layout.kazoo.parentKind == .persistent)
        #expect(ZooKeeperConfiguration.Layout.curator.parentKind == .container)
        #expect(ZooKeeperConfiguration.Layout.curatorReadWrite.parentKind == .container)
    }

    @Test("Lines of the client library are read with their level, and numbers that may be credentials are hidden")
    func logLines() {
        let levels: [(String, ZooKeeperLog.Level)] = [("ERROR", .error), ("WARN", .warning), ("INFO", .info)]
        for (name, level) in levels {
            let line = ClientLog.read("2026-11-23 10:00:00,000:1(0x7f):ZOO_\(name)@f@12: session 0x100abc is new")
            #expect(line == (level, "session 0x… is new"))
        }
    }

    @Test("The reason why a connection failed is read from the client library's log, with the port of the server")
    func failureLines() throws {
        let line =
            "1:ZOO_ERROR@handle_socket_error_msg@2403: Socket 127.0.0.1:2181 zk retcode=-4, "
            + "errno=111(Connection refused): server refused to accept the client"
        let failure = try #require(ClientLog.failure(in: line))
        #expect(failure == (2181, "Connection refused"))
        #expect(try #require(ClientLog.failure(in: "Socket [::1:2182] errno=1(y)")) == (2182, "y"))
        #expect(ClientLog.failure(in: "Socket ::1:x errno=1(y)") == nil)
        #expect(ClientLog.failure(in: "session is new") == nil)
    }

    @Test("Calls end at their own deadlines, in whatever order they were entered")
    func lateCalls() throws {
        let table = CallbackTable()
        let (handle, other) = (table.addHandle { _ in }, table.addHandle { _ in })
        let start = ContinuousClock.now
        let late = Mutex<[Int]>([])
        for (owner, seconds) in [(handle, 5), (handle, 2), (other, 1), (handle, 9)] {
            let call = CallbackTable.Call(
                handle: owner,
                sentAt: start,
                reach: .server,
                deadline: start.advanced(by: .seconds(seconds)),
                onReply: { reply in late.withLock { $0.append(reply.code == .late ? seconds : -seconds) } }
            )
            _ = try #require(table.add(call))
        }
        for (second, ended) in [(1, []), (2, [2]), (4, [2]), (6, [2, 5]), (8, [2, 5]), (10, [2, 5, 9])] {
            table.endLate(on: handle, at: start.advanced(by: .seconds(second)))
            #expect(late.withLock { $0 } == ended, "after \(second) s")
        }
    }
}
