// SPDX-License-Identifier: Apache-2.0

import HoldfastCore
import HoldfastRedis
import Testing

@Suite("The waiters of a majority")
struct WaiterMergeTests {
    private func waiter(_ reference: String, mode: LockMode = .exclusive, age: Int = 1000) -> Waiter {
        Waiter(reference: reference, owner: nil, mode: mode, waitingFor: .milliseconds(age))
    }

    private func server(holders: [String] = [], _ waiters: Waiter...) -> ResourceStatus {
        let holders = holders.map { reference in
            Holder(
                reference: reference,
                owner: nil,
                mode: .exclusive,
                fencingToken: nil,
                heldFor: .zero,
                remaining: nil,
                isAccepting: false
            )
        }
        return ResourceStatus(resource: "x", holders: holders, waiters: waiters)
    }

    private func merged(_ servers: ResourceStatus...) -> [String] {
        StatusMerge.status(of: "x", servers, of: 3).waiters.map(\.reference)
    }

    @Test func `what only one server knows is no wait`() {
        #expect(self.merged(self.server(self.waiter("a")), self.server(), self.server()) == [])
        #expect(self.merged(self.server(self.waiter("a")), self.server(self.waiter("a"))) == ["a"])
    }

    @Test func `a request whose attempt holds one server still waits`() {
        #expect(self.merged(self.server(self.waiter("a")), self.server(holders: ["a"])) == ["a"])
    }

    @Test func `a reader is behind a writer that any server has before it`() {
        let first = self.server(self.waiter("r", mode: .shared, age: 900), self.waiter("w", age: 800))
        let second = self.server(self.waiter("w", age: 700), self.waiter("r", mode: .shared, age: 600))
        #expect(self.merged(first, second) == ["w", "r"])
        #expect(self.merged(first, first) == ["r", "w"])
    }

    @Test func `the third server is awaited only if the other two disagree`() {
        let (waiting, held) = (self.server(self.waiter("a")), self.server(holders: ["a"]))
        #expect(StatusMerge.isDecided(by: [[waiting], [waiting]], of: 3))
        #expect(!StatusMerge.isDecided(by: [[waiting], [self.server()]], of: 3))
        #expect(!StatusMerge.isDecided(by: [[held], [self.server()]], of: 3))
    }
}
