// SPDX-License-Identifier: Apache-2.0

import HoldfastCore

/// The arguments of an acquire call to the engine.
struct AcquireCall: Sendable {
    var resource: Resource
    var mode = LockMode.exclusive
    var contention = LockRequest.Contention.queue
    var options = LockOptions()
    /// The owner to act for and the locks that it holds, if they do not come from the task-local context.
    var inherited: InheritedOwner?
    /// Whether ``LockOptions/atMost`` counts from this grant; otherwise the caller starts the limit.
    var startsLimit = true
    /// Whether a long wait is the purpose of the call, as for a standby or the party of a barrier.
    var waitsForOthers = false
    /// The task that will have the lock, if it is not the current one.
    var caller: TaskID?
}

/// The result of an acquire.
struct AcquireResult {
    /// The lease, or `nil` when the lock is not free and the caller does not wait.
    let lease: LeaseCore?
    /// How the lock was obtained.
    let path: LockEvent.Acquisition.Path
    var handle = HandleModes.first
    /// The turn of a re-entry among the tasks of its owner.
    var turn: Turn?
}
