// SPDX-License-Identifier: Apache-2.0

internal import Synchronization

/// A call that ends with its first reply or at its deadline.
package final class PendingCall<Reply: Sendable>: Sendable {
    private let continuation: Mutex<CheckedContinuation<Reply, any Error>?>

    package init(_ continuation: CheckedContinuation<Reply, any Error>) { self.continuation = Mutex(continuation) }

    /// Ends the call, unless it has already ended.
    package func finish(_ result: Result<Reply, any Error>) {
        let continuation = self.continuation.withLock { continuation in
            defer { continuation = nil }
            return continuation
        }
        continuation?.resume(with: result)
    }
}
