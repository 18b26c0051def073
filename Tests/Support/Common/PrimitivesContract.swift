// SPDX-License-Identifier: Apache-2.0

import Holdfast
package import HoldfastCore
import Synchronization
import Testing

/// What lock sets, semaphores, elections, groups, barriers and latches promise on every store.
package enum PrimitivesContract {
    /// Counts who is inside at once.
    private final class Visitors: Sendable {
        private let state = Mutex((inside: 0, most: 0))

        var most: Int { self.state.withLock { $0.most } }

        func visit() async throws {
            self.state.withLock { state in
                state.inside += 1
                state.most = max(state.most, state.inside)
            }
            defer { self.state.withLock { $0.inside -= 1 } }
            try await Task.sleep(for: .milliseconds(5))
        }
    }

    /// Checks them between two services of one store.
    ///
    /// - Parameters:
    ///   - prefix: What names begin with.
    ///   - makeStore: Makes one more client of the store.
    package static func check(
        _ prefix: String,
        _ makeStore: @escaping @Sendable () throws -> any LockStore
    ) async throws {
        let latch = Resource("\(prefix)latch")
        try await withLockService(store: try makeStore()) { first in
            // What needs other modes is for stores that have them.
            let isFull = first.capabilities.modes.isSuperset(of: [.shared, .permit])
            try await withLockService(store: try makeStore()) { second in
                try await Self.checkLocks(under: prefix, first: first, second: second)
                try await Self.checkElection(under: prefix, first: first, second: second)
                guard isFull else { return }
                try await Self.checkSemaphore(under: prefix, first: first, second: second)
                try await Self.checkGroups(under: prefix, first: first, second: second)
                guard first.capabilities.sessionLease == nil else {
                    // A count-down has to outlive whoever counted.
                    let refusal = await #expect(throws: LockError.self) {
                        try await CountDownLatch(latch, count: 1, on: second).countDown()
                    }
                    #expect(refusal?.code == .unsupported)
                    return
                }
                try await CountDownLatch(latch, count: 1, on: second).countDown()
            }
            guard isFull, first.capabilities.sessionLease == nil else { return }
            // The service that counted down is gone.
            try await CountDownLatch(latch, count: 1, on: first).wait(waitingAtMost: .zero)
            try await CountDownLatch(latch, count: 1, on: first).reset()
            for try await status in first.survey(ResourcePattern("\(prefix)*")) {
                Issue.record("\(status.resource) is not free")
            }
        }
    }

    private static func checkLocks(under prefix: String, first: LockService, second: LockService) async throws {
        let names = try ["a", "b", "c"].map { try Resource(prefix + $0) }
        let visitors = Visitors()
        try await withThrowingTaskGroup(of: Void.self) { group in
            for number in 0..<12 {
                let locks = number.isMultiple(of: 2) ? first : second
                // Every two of these sets share a name.
                let set = number.isMultiple(of: 3) ? [names[2], names[0]] : [names[1], names[2], names[0]]
                group.addTask {
                    try await locks.withLocks(set, waitingAtMost: .seconds(30)) { held in
                        try held.checkValid()
                        try await visitors.visit()
                    }
                }
            }
            try await group.waitForAll()
        }
        #expect(visitors.most == 1)
    }

    private static func checkSemaphore(under prefix: String, first: LockService, second: LockService) async throws {
        let slots = Resource("\(prefix)slots")
        let visitors = Visitors()
        try await withThrowingTaskGroup(of: Void.self) { group in
            for number in 0..<12 {
                let semaphore = try DistributedSemaphore(
                    slots,
                    permits: 2,
                    on: number.isMultiple(of: 2) ? first : second
                )
                group.addTask { try await semaphore.withPermit { _ in try await visitors.visit() } }
            }
            try await group.waitForAll()
        }
        #expect((1...2).contains(visitors.most))
    }

    private static func checkElection(under prefix: String, first: LockService, second: LockService) async throws {
        let election = Resource("\(prefix)election")
        try await withThrowingTaskGroup(of: Void.self) { tasks in
            for (index, locks) in [first, second].enumerated() {
                tasks.addTask {
                    let candidate = try LeaderElection(election, on: locks, candidate: "candidate \(index)")
                    try await candidate.withLeadership { term in
                        let leader = try await candidate.leader()
                        #expect(leader?.candidate == "candidate \(index)")
                        #expect(leader?.token == term.token)
                    }
                }
            }
            try await tasks.waitForAll()
        }
    }

    private static func checkGroups(under prefix: String, first: LockService, second: LockService) async throws {
        let group = Resource("\(prefix)group")
        let barrier = Resource("\(prefix)barrier")
        try await withThrowingTaskGroup(of: Void.self) { tasks in
            for (index, locks) in [first, second].enumerated() {
                tasks.addTask {
                    let meeting = try Barrier(barrier, parties: 2, on: locks)
                    try await GroupMembership(group, on: locks).withMembership(data: "member \(index)") { _ in
                        try await meeting.withBarrier(waitingAtMost: .seconds(20)) { _ in
                            let members = try await GroupMembership(group, on: locks).members()
                            #expect(Set(members.map(\.data)) == ["member 0", "member 1"])
                        }
                    }
                }
            }
            try await tasks.waitForAll()
        }

        struct Broken: Error {}
        async let survivor = lockErrorCode {
            try await Barrier(barrier, parties: 2, on: first).withBarrier(waitingAtMost: .seconds(20)) { _ in }
        }
        await #expect(throws: Broken.self) {
            try await Barrier(barrier, parties: 2, on: second).withBarrier(waitingAtMost: .seconds(20)) { _ in
                throw Broken()
            }
        }
        let code = await survivor
        #expect(code == .lost)
    }
}
