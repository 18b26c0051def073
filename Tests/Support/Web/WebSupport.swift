// SPDX-License-Identifier: Apache-2.0

#if Hummingbird
package import Holdfast
package import HoldfastCore
import HoldfastTestSupport
package import Hummingbird
package import HummingbirdTesting
import Synchronization
import Testing

/// A gate at which handlers wait until the test opens it.
package final class HandlerGate: Sendable {
    private struct State {
        var arrivals = 0
        var isOpen = false
    }

    private let state = Mutex(State())

    /// Creates a closed gate.
    package init() {}

    /// The number of handlers that have reached the gate.
    package var arrivals: Int { self.state.withLock { $0.arrivals } }

    /// Waits until the gate is open, or the task is cancelled.
    package func pass() async throws {
        self.state.withLock { $0.arrivals += 1 }
        while !self.state.withLock({ $0.isOpen }) { try await Task.sleep(for: .milliseconds(1)) }
    }

    /// Opens the gate for all handlers.
    package func open() { self.state.withLock { $0.isOpen = true } }

    /// Waits until a number of handlers have reached the gate.
    package func awaitArrivals(_ count: Int = 1) async throws {
        try await eventually("\(count) handlers did not reach the gate") { self.arrivals >= count }
    }
}

/// Runs a function several times concurrently.
///
/// - Returns: The results that are not `nil`.
package func race<Result: Sendable>(
    _ count: Int,
    _ body: @escaping @Sendable (Int) async throws -> Result?
) async throws -> [Result] {
    try await withThrowingTaskGroup(of: Result?.self) { group in
        for number in 0..<count { group.addTask { try await body(number) } }
        var results: [Result] = []
        for try await result in group { if let result { results.append(result) } }
        return results
    }
}

/// Runs a lock service and an application while a test runs.
package func withApplication(
    store: any LockStore = MemoryStore(),
    routes: @escaping @Sendable (Router<BasicRequestContext>, LockService) throws -> Void,
    test: @escaping @Sendable (any TestClientProtocol, LockService) async throws -> Void
) async throws {
    try await withLockService(store: store) { locks in
        let router = Router()
        try routes(router, locks)
        // Waits until the service runs. Requests with a wait limit of zero do not wait for it.
        try await locks.acquire("test/start", mode: .shared).release()
        try await Application(router: router).test(.router) { try await test($0, locks) }
    }
}
#endif
