// SPDX-License-Identifier: Apache-2.0

import Synchronization

/// Receives terminating signals while there is no child process to which they can be forwarded.
package final class SignalInbox: Sendable {
    private let first = Mutex<Int32?>(nil)
    private let stream: AsyncStream<Int32>
    private let continuation: AsyncStream<Int32>.Continuation

    /// Begins to receive signals.
    package init(relay: SignalRelay = .shared) {
        // One signal is enough to end the work.
        (self.stream, self.continuation) = AsyncStream.makeStream(bufferingPolicy: .bufferingOldest(1))
        relay.handle { [self] number in
            guard SignalRelay.isTerminating(number) else { return }
            self.first.withLock { if $0 == nil { $0 = number } }
            self.continuation.yield(number)
        }
    }

    /// The first terminating signal that arrived, if there is one.
    package var received: Int32? { self.first.withLock { $0 } }

    /// Runs work, and cancels it when a terminating signal arrives.
    ///
    /// - Returns: The result of the work, which can succeed in spite of a signal; see ``received``.
    /// - Throws: The error of the work, or `CancellationError`.
    package func cancelling<Result: Sendable>(
        _ work: @escaping @Sendable () async throws -> Result
    ) async throws -> Result {
        try await withThrowingTaskGroup(of: Result?.self) { group in
            group.addTask { try await work() }
            group.addTask {
                for await _ in self.stream { break }
                return nil
            }
            defer { group.cancelAll() }
            while let result = try await group.next() {
                if let result { return result }
                group.cancelAll()  // a signal arrived; the result of the work still counts
            }
            throw CancellationError()
        }
    }
}
