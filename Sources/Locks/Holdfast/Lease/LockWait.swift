// SPDX-License-Identifier: Apache-2.0

import HoldfastCore

/// A lock for which work waits that runs in another task than its callers, such as the load of a cache.
///
/// Such work has an owner of its own, so a caller that holds the lock would wait for itself.
package enum LockWait: Sendable, Hashable {
    /// A resource in an engine.
    case resource(Resource, engine: ObjectIdentifier)
    /// Any lock, because the work runs in another process.
    case otherProcess

    /// The observer of the requests of the current task.
    @TaskLocal package static var observer: (any LockWaitObserver)?
}

/// Is told when a request does not get its lock at once.
///
/// An object, because an optimised program of Swift 6.3.1 crashes when it binds a task-local value that is a closure.
package protocol LockWaitObserver: AnyObject, Sendable {
    func notify(_ wait: LockWait)
}

/// The locks that the current task can re-enter.
package struct HeldLocks: Sendable {
    private let context: OwnerContext

    /// The locks of the current task, or `nil` outside of a scoped lock.
    package static var current: HeldLocks? { OwnerContext.current.map { HeldLocks(context: $0) } }

    /// Whether the current task works under a scoped lock.
    package static var isAnyHeld: Bool { OwnerContext.holdsLock }

    /// Runs work as if it were outside of all scopes, so that the locks which it takes have owners of their own.
    package static func outside<Result>(_ work: () async throws -> Result) async rethrows -> Result {
        try await OwnerContext.$current.withValue(nil, operation: work)
    }

    /// Returns whether work waits for one of the locks.
    package func block(_ wait: LockWait) -> Bool {
        self.context.locks.contains { wait == .resource($0.resource, engine: ObjectIdentifier($0.engine)) }
    }
}
