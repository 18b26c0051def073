// SPDX-License-Identifier: Apache-2.0

import Holdfast
package import HoldfastCore
import Synchronization

/// What has worked is retried: no refusal of a server ends a schedule, an election or the service.
extension StoreContract {
    /// A way in which a server refuses its clients.
    package struct Refusal {
        let name: String
        let isPassing: Bool
        let set: (_ isOn: Bool) async throws -> Void

        /// Describes a refusal.
        ///
        /// - Parameters:
        ///   - name: What happens.
        ///   - isPassing: The verdict that the store must give; a lasting refusal would have failed the start.
        ///   - set: Begins or ends the refusal.
        package init(_ name: String, isPassing: Bool = true, set: @escaping (_ isOn: Bool) async throws -> Void) {
            (self.name, self.isPassing, self.set) = (name, isPassing, set)
        }
    }

    /// Checks that each refusal gets its verdict, is shown as a failure, and is waited out.
    ///
    /// Unlike ``cases``, this needs a server of its own.
    package static func check(_ store: any LockStore, outlasts refusals: [Refusal]) async throws {
        var configuration = LockServiceConfiguration()
        (configuration.lease, configuration.outageTimeout) = (.seconds(2), .milliseconds(200))
        let locks = try LockService(store: store, configuration: configuration)
        let steps = Mutex([0, 0])
        let counts = { @Sendable in steps.withLock { $0 } }
        let count = { @Sendable (index: Int) in steps.withLock { $0[index] += 1 } }
        func wait(until what: String, _ holds: () -> Bool) async throws {
            let end = ContinuousClock.now + .seconds(120)
            while !holds() {
                guard .now < end else {
                    throw Violation(description: "waited in vain until \(what); failures: \(locks.backgroundFailures)")
                }
                try await Task.sleep(for: .milliseconds(10))
            }
        }
        try await withThrowingTaskGroup(of: Void.self) { group in
            defer { group.cancelAll() }
            group.addTask { try await locks.run() }
            group.addTask { try await locks.runScheduled("job", every: .interval(.seconds(1))) { _ in count(0) } }
            group.addTask {
                try await LeaderElection("leader", on: locks).campaign { _ in
                    count(1)
                    try await Task.sleep(for: .milliseconds(50))
                }
            }
            try await wait(until: "the work has begun") { counts().allSatisfy { $0 > 0 } }
            for refusal in refusals {
                try await refusal.set(true)
                try await wait(until: "\(refusal.name) is shown") {
                    locks.backgroundFailures.count { $0.error.isPassing == refusal.isPassing } == 2
                }
                let before = counts()
                try await refusal.set(false)
                try await wait(until: "the work goes on after \(refusal.name)") {
                    zip(counts(), before).allSatisfy { $0 > $1 } && locks.backgroundFailures.isEmpty
                }
            }
        }
    }
}
