// SPDX-License-Identifier: Apache-2.0

import Dispatch
import Synchronization
package import Testing

/// Checks that a call does not return while the closure that it was given still runs.
package final class ClosureContract: Sendable {
    private struct State {
        var isReleased = false
        var hasCallReturned = false
        var sleepers: [@Sendable () -> Void] = []
    }

    private let state = Mutex(State())
    private let beginnings = AsyncStream<Void>.makeStream()

    private init() {}

    /// Starts a call, ends it while its closure sleeps, and lets the closure return only afterwards.
    ///
    /// - Parameters:
    ///   - cancelling: Whether the caller's task is cancelled.
    ///   - isEndless: Whether the call goes on after its closure, and so needs a cancellation in the end.
    ///   - sourceLocation: Where to report an issue.
    ///   - call: Makes the call with a closure that calls ``sleep()`` or ``block()``.
    ///   - end: Brings about what else ends the call, and gives the call time to notice.
    /// - Returns: The error of the call, or `nil` if it has succeeded.
    @discardableResult
    package static func check(
        cancelling: Bool = false,
        isEndless: Bool = false,
        sourceLocation: SourceLocation = #_sourceLocation,
        call: @escaping @Sendable (ClosureContract) async throws -> Void,
        end: () async throws -> Void
    ) async throws -> (any Error)? {
        let closure = ClosureContract()
        return try await withThrowingTaskGroup(of: (any Error)?.self) { group in
            group.addTask { await closure.error(of: call) }
            do {
                defer { closure.release() }
                let hasBegun = await closure.beginnings.stream.contains { _ in true }
                #expect(hasBegun, "the call has not run its closure", sourceLocation: sourceLocation)
                if cancelling { group.cancelAll() }
                try await end()
                let hasReturned = closure.state.withLock { $0.hasCallReturned }
                #expect(!hasReturned, "the call has returned while its closure runs", sourceLocation: sourceLocation)
            }
            if isEndless { group.cancelAll() }
            return try await group.next() ?? nil
        }
    }

    /// Sleeps until the check ends, even if the task is cancelled.
    package func sleep() async {
        await withCheckedContinuation { continuation in self.begin { continuation.resume() } }
    }

    /// Blocks the thread until the check ends, for a synchronous closure that runs outside of the pool.
    package func block() {
        let released = DispatchSemaphore(value: 0)
        self.begin { released.signal() }
        released.wait()
    }

    private func error(of call: (ClosureContract) async throws -> Void) async -> (any Error)? {
        defer {
            self.state.withLock { $0.hasCallReturned = true }
            self.beginnings.continuation.finish()
        }
        do {
            try await call(self)
            return nil
        } catch {
            return error
        }
    }

    private func begin(wakingBy wake: @escaping @Sendable () -> Void) {
        let isReleased = self.state.withLock { state in
            if !state.isReleased { state.sleepers.append(wake) }
            return state.isReleased
        }
        self.beginnings.continuation.yield()
        if isReleased { wake() }
    }

    private func release() {
        let sleepers = self.state.withLock { state in
            state.isReleased = true
            return exchange(&state.sleepers, with: [])
        }
        for wake in sleepers { wake() }
    }
}
