// SPDX-License-Identifier: Apache-2.0

import HoldfastCore
import HoldfastTestSupport
import HoldfastTesting
import Synchronization
import Testing
import ZooKeeperTestSupport

@testable import HoldfastZooKeeper

/// A session with as many unanswered calls as it may have.
@Suite("Unanswered calls to ZooKeeper", .timeLimit(.minutes(15)))
struct CallLimitTests {
    /// Enters calls that are never answered, until they are ended.
    private static func fill(_ handle: UInt, leaving room: Int) -> [UInt] {
        let table = CallbackTable.shared
        let call = CallbackTable.Call(
            handle: handle,
            sentAt: .now,
            reach: .server,
            deadline: .now.advanced(by: .seconds(3600)),
            onReply: { _ in }
        )
        var calls: [UInt] = []
        while table.pending(on: handle) < CallbackTable.maximumPending - room, let call = table.add(call) {
            calls.append(call)
        }
        return calls
    }

    @Test("A lock that is refused since too many calls are unanswered was not asked for; releases and renewals go on")
    func tooManyCalls() async throws {
        let store = try await SharedRoot().store()
        try await Fixture.running([store]) {
            let held = Fixture.request("held")
            _ = try await store.acquire(held)
            _ = try await store.release(held.key)
            let kept = Fixture.request("kept")
            _ = try await store.acquire(kept)
            let connection = try #require(store.session.connection)
            let calls = Self.fill(connection.handle.number, leaving: 100)
            defer { for call in calls { CallbackTable.shared.fail(call, with: .late) } }
            let request = Fixture.request("held")
            let error = await #expect(throws: LockError.self) { _ = try await store.acquire(request) }
            #expect(error?.code == .limitReached)
            #expect(error?.message.contains("nothing was sent") == true)
            #expect(store.machine.withLock { $0[request.id] == nil })
            let renewals = [Renewal(key: kept.key, lease: .seconds(30))]
            #expect(try await store.renew(renewals) == [.renewed(revokeRequested: false)])
            #expect(try await store.release(kept.key) == .released)
            try await eventually("not released") { try await store.status(of: "kept").isFree }
        }
    }

    @Test("Of a create and a list that belong together none is sent when there is no room for both")
    func bothOrNone() async throws {
        let root = try await SharedRoot()
        let store = try root.store()
        try await Fixture.running([store]) {
            _ = try await store.acquire(Fixture.request("x"))
            let connection = try #require(store.session.connection)
            let calls = Self.fill(connection.handle.number, leaving: 1)
            defer { for call in calls { CallbackTable.shared.fail(call, with: .late) } }
            let node = QueueNode(path: "\(root.path)/x/_c_00-lock-", data: [], parent: "\(root.path)/x")
            let codes = await withCheckedContinuation { continuation in
                connection.handle.createAndList(node, by: .now.advanced(by: .seconds(60))) { created, list in
                    continuation.resume(returning: [created.code, list.code])
                }
            }
            #expect(codes == [.tooManyCalls, .tooManyCalls])
        }
    }
}
