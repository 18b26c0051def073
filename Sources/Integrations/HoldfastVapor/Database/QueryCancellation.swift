// SPDX-License-Identifier: Apache-2.0

#if Vapor
import Holdfast
import Synchronization

/// Tells the queries of some work that it has to stop; Fluent runs them on event loops, which know no task.
final class QueryCancellation: Sendable {
    private let isCancelled = Atomic(false)
    private let leases: [Lease]

    /// Whether a query in progress loses its connection.
    ///
    /// That needs a fence: without one, the server could finish and commit the query after the lock has passed on.
    let closesConnection: Bool

    /// Creates the cancellation of work that also has to stop when one of some locks is lost.
    init(closesConnection: Bool, needing leases: [Lease] = []) {
        self.closesConnection = closesConnection
        self.leases = leases
    }

    func cancel() { self.isCancelled.store(true, ordering: .sequentiallyConsistent) }

    /// Why the work has to stop; `nil` if it may go on.
    var error: (any Error)? {
        if self.isCancelled.load(ordering: .sequentiallyConsistent) { return CancellationError() }
        do {
            for lease in self.leases { try lease.checkValid() }
            return nil
        } catch {
            return error
        }
    }
}
#endif
