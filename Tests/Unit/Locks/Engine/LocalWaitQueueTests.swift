// SPDX-License-Identifier: Apache-2.0

import Holdfast
import HoldfastCore
import HoldfastTesting
import Testing

@Suite("The wait queue of one process")
struct LocalWaitQueueTests {
    private let owner = OwnerID(
        process: ProcessIdentity(instance: 1, host: "h", pid: 1, started: 0, program: "p"),
        serial: 1
    )

    private func request(_ number: UInt64, mode: LockMode = .exclusive, priority: Int = 0) -> LockRequest {
        LockRequest(
            id: RequestID(high: 0, low: number),
            resource: "a",
            mode: mode,
            owner: self.owner,
            lease: .seconds(1),
            priority: priority
        )
    }

    private func key(_ number: UInt64) -> GrantKey {
        GrantKey(id: RequestID(high: 0, low: number), resource: "a")
    }

    @Test("One writer at a time, in order, and nothing is left at the end")
    func writers() {
        var queue = LocalWaitQueue()
        #expect(queue.enter(self.request(1), at: .zero) == .admitted)
        #expect(queue.enter(self.request(2), at: .zero) == .queued)
        #expect(queue.enter(self.request(3), at: .zero) == .queued)
        #expect(queue.leave(self.key(2)).isEmpty)
        #expect(queue.leave(self.key(1)) == [RequestID(high: 0, low: 3)])
        #expect(queue.leave(self.key(3)).isEmpty)
        #expect(queue.leave(self.key(3)).isEmpty)
        #expect(queue.count == 0)
    }

    @Test("Readers come in together; a waiting writer stops newcomers and goes first")
    func readers() {
        var queue = LocalWaitQueue()
        #expect(queue.enter(self.request(1, mode: .shared), at: .zero) == .admitted)
        #expect(queue.enter(self.request(2, mode: .shared), at: .zero) == .admitted)
        #expect(queue.enter(self.request(3), at: .zero) == .queued)
        #expect(queue.enter(self.request(4, mode: .shared), at: .zero) == .queued)
        #expect(queue.enter(self.request(5, mode: .shared), at: .zero) == .queued)
        #expect(queue.leave(self.key(1)).isEmpty)
        #expect(queue.leave(self.key(2)) == [RequestID(high: 0, low: 3)])
        #expect(queue.leave(self.key(3)).map(\.low) == [4, 5])
    }

    @Test("A priority is a head start of a second a step")
    func priority() {
        var queue = LocalWaitQueue()
        let second = Timestamp(nanoseconds: 1_000_000_000)
        #expect(queue.enter(self.request(1), at: .zero) == .admitted)
        #expect(queue.enter(self.request(2), at: .zero) == .queued)
        #expect(queue.enter(self.request(3, priority: 2), at: second) == .queued)
        #expect(queue.enter(self.request(4, priority: 1), at: second) == .queued)
        #expect(queue.leave(self.key(1)).map(\.low) == [3])
        #expect(queue.leave(self.key(3)).map(\.low) == [2])
        #expect(queue.leave(self.key(2)).map(\.low) == [4])
    }

    @Test("A request that does not wait is refused while anybody is inside or waits")
    func refusal() {
        var queue = LocalWaitQueue()
        var hasty = self.request(2)
        hasty.contention = .fail
        #expect(queue.enter(self.request(1), at: .zero) == .admitted)
        #expect(queue.enter(hasty, at: .zero) == .refused)
        _ = queue.leave(self.key(1))
        #expect(queue.enter(hasty, at: .zero) == .admitted)
    }

    @Test("A writer that becomes a reader lets the waiting readers in")
    func change() {
        var queue = LocalWaitQueue()
        #expect(queue.enter(self.request(1), at: .zero) == .admitted)
        #expect(queue.enter(self.request(2, mode: .shared), at: .zero) == .queued)
        #expect(queue.change(self.key(1), to: .shared).map(\.low) == [2])
        #expect(queue.change(self.key(3), to: .shared).isEmpty)
    }

    @Test("A waiting request can be admitted beside the one that it waits for")
    func admitWaiting() {
        var queue = LocalWaitQueue()
        #expect(queue.enter(self.request(1), at: .zero) == .admitted)
        #expect(queue.enter(self.request(2), at: .zero) == .queued)
        #expect(queue.enter(self.request(3), at: .zero) == .queued)
        queue.admitWaiting(self.key(2))
        #expect(queue.leave(self.key(1)).isEmpty)
        #expect(queue.leave(self.key(2)).map(\.low) == [3])
    }
}
