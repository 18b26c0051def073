// SPDX-License-Identifier: Apache-2.0

package import HoldfastTesting
package import Testing

/// Runs a test in which time must pass while tasks work.
///
/// The clock advances only when all tasks wait, so no timeout ends because the machine is busy. The body starts other
/// tasks with `async let`, a task group or `Task.simulated`, and waits with the clock only: `Task { }`, `Task.sleep`
/// and `eventually` leave the simulation.
///
/// - Parameters:
///   - seed: Determines the order in which tasks run.
///   - body: The test, which gets the clock.
package func simulate(seed: UInt64 = 0, _ body: @escaping @Sendable (ManualClock) async throws -> Void) throws {
    try Simulation(seed: seed).run(for: .seconds(24 * 60 * 60)) { simulation in
        try await Running.$simulation.withValue(simulation) { try await body(simulation.clock) }
    }
}

private enum Running {
    @TaskLocal static var simulation: Simulation?
}

extension Task where Failure == any Error {
    /// Starts a task inside the simulation of the current test.
    package static func simulated(_ operation: @escaping @Sendable () async throws -> Success) -> Self {
        guard let simulation = Running.simulation else { preconditionFailure("call it inside simulate(seed:_:)") }
        return Task(executorPreference: simulation.makeProcess("task"), operation: operation)
    }
}

// Waits for the body of `simulate(seed:_:)`.
extension ManualClock {
    /// Waits until all other tasks have done what they can do at the present time.
    package func settle() async throws { try await self.sleep(for: .nanoseconds(1)) }

    /// Lets time pass from timer to timer until a condition holds.
    ///
    /// - Parameters:
    ///   - what: What is wrong if it never does.
    ///   - limit: The virtual time after which the test fails.
    ///   - sourceLocation: Where to report an issue.
    ///   - condition: The condition.
    package func wait(
        _ what: Comment = "the condition did not come true",
        atMost limit: Duration = .seconds(600),
        sourceLocation: SourceLocation = #_sourceLocation,
        until condition: () -> Bool
    ) async throws {
        let end = self.now + limit
        try await self.settle()
        while !condition() {
            guard let next = self.nextDeadline, next <= end else {
                Issue.record(what, sourceLocation: sourceLocation)
                return
            }
            try await self.sleep(until: next)
            try await self.settle()
        }
    }
}
