// SPDX-License-Identifier: Apache-2.0

public import HoldfastCore

/// What a lock service does when requests wait for each other in a cycle.
///
/// A request is checked only if its owner holds other locks while it waits, and only after it has waited for the given
/// delay. Requests that are granted sooner, and requests of owners that hold nothing, cost nothing extra. A service
/// checks unrelated requests side by side, and new ones first. The time between checks doubles, up to ``maximumPause``.
///
/// A search follows up to 1,000 locks, and 64 of one owner; it does not find a larger cycle. If many tasks of a process
/// wait for one lock while they hold others, 32 of them are checked at once and up to 200 more each second, so a
/// deadlock with one of them can take some seconds longer to find.
public enum DeadlockPolicy: Sendable, Hashable {
    /// Ends a deadlock: one request of the cycle throws ``LockError/Code/deadlock``, and the others continue to wait.
    ///
    /// Only a request whose owner holds a lock that another request of the cycle waits for can be chosen. Of these, the
    /// one with the lowest priority is chosen, and among equal priorities the one that has waited for the shortest
    /// time. Waiting times can differ between readings, for example with several stores.
    /// If that request has not given up 2 s after its next check was due, the choice ignores waiting times, so that all
    /// processes choose the same request. One that stalls for longer in the middle of its check can then fail too. A
    /// deadlock is confirmed by a second reading before a request fails.
    case detect(after: Duration)
    /// Reports a deadlock to the service's observer. The requests continue to wait.
    case report(after: Duration)
    /// Never checks for deadlocks.
    ///
    /// Requests without a wait limit then wait forever in a deadlock, and their leases
    /// are renewed.
    case off

    /// The longest time between two checks of the same request.
    public static let maximumPause: Duration = .seconds(5)

    /// How long a request waits before its first check.
    package var delay: Duration? {
        switch self {
        case .detect(let delay), .report(let delay): delay
        case .off: nil
        }
    }
}

/// An owner in another process, and the locks that it holds there.
public struct InheritedOwner: Sendable, Hashable, Codable {
    /// The owner.
    public var owner: OwnerID
    /// The references of the grants that the owner holds, the innermost first.
    public var holding: [String]

    /// Creates a description of an owner in another process.
    ///
    /// - Parameters:
    ///   - owner: The owner.
    ///   - holding: The references of the grants that the owner holds, the innermost first.
    public init(owner: OwnerID, holding: [String]) {
        self.owner = owner
        self.holding = holding
    }
}
