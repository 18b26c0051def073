// SPDX-License-Identifier: Apache-2.0

import Dispatch
import HoldfastSystem
import Synchronization

/// Sends the requests that cancel statements, and keeps the process from exiting before they are through.
///
/// A short program would otherwise leave its statement in the server. And PgBouncer 1.18 crashes if the connection of a
/// request ends before its answer.
enum CancelRequests {
    /// A reason to delay the exit, for as long as it exists.
    final class Pending: Sendable {
        init() {
            _ = CancelRequests.exitHandler
            CancelRequests.pending.add(1, ordering: .relaxed)
        }

        deinit { CancelRequests.pending.subtract(1, ordering: .relaxed) }
    }

    private static let exitLimit: Duration = .seconds(2)
    private static let pending = Atomic(0)
    private static let exitHandler = atexit { CancelRequests.awaitPending() }
    /// A request blocks while its server is silent, so each server has a queue.
    private static let queues = Mutex<[[String]: DispatchQueue]>([:])

    /// Sends a request after the earlier ones to a server, and then calls `onEnd`.
    static func send(_ request: Libpq.Canceller, to server: [String], onEnd: @escaping @Sendable () -> Void) {
        let queue = Self.queues.withLock { queues in
            let queue = queues[server] ?? DispatchQueue(label: "holdfast.postgres.cancel")
            queues[server] = queue
            return queue
        }
        queue.async { [pending = Pending()] in
            withExtendedLifetime(pending) { request.cancel() }
            onEnd()
        }
    }

    private static func awaitPending() {
        let end = ContinuousClock.now + Self.exitLimit
        while Self.pending.load(ordering: .relaxed) > 0, .now < end { _ = poll(nil, 0, 5) }
    }
}
