// SPDX-License-Identifier: Apache-2.0

import HoldfastCore
import HoldfastTestSupport
import HoldfastTesting
import HoldfastZooKeeper
import Testing
import ZooKeeperTestSupport

@Suite("Closing ZooKeeper sessions", .fault, .timeLimit(.minutes(5)), .serialized)
struct CloseTests {
    @Test("200 pending calls all end when their session is closed, in 100 rounds")
    func inFlight() async throws {
        let server = try await ZooKeeperServer()
        let expected = ZooKeeperLockStore.expectedCallbacks
        for round in 0..<100 {
            let store = try Fixture.store(server.hosts, "&session=60s&timeout=60s")
            let warm = Fixture.request("warm")
            _ = try await store.acquire(warm)
            // In every tenth round nothing is answered any more.
            if round % 10 == 1 { server.pause() }
            let ended = Cell(0)
            try await withThrowingTaskGroup(of: Void.self) { group in
                for number in 0..<200 {
                    group.addTask {
                        let request = Fixture.request(Resource("closing/\(number % 50)"))
                        _ = try? await store.acquire(request)
                        ended.add(1)
                    }
                }
                group.addTask {
                    if round % 3 == 0 { try await Task.sleep(for: .milliseconds(5)) }
                    await store.closeSession(draining: .milliseconds(10))
                }
                // A call that the close forgot ends with its own time limit, after 60 s.
                try await eventually("round \(round): not all calls have ended", within: .seconds(40)) {
                    ended.value == 200
                }
                server.resume()
                try await group.waitForAll()
            }
            #expect(ZooKeeperLockStore.expectedCallbacks == expected, "round \(round)")
            await #expect(throws: LockError.self) { _ = try await store.acquire(Fixture.request("late")) }
        }
    }
}
