// SPDX-License-Identifier: Apache-2.0

public import HoldfastCore

/// An event of a lock service, for logs, metrics and traces.
///
/// Later versions can add cases, so keep a default case.
public enum LockEvent: Sendable {
    /// A lock was granted.
    case acquired(Acquisition)
    /// A lock was not granted.
    case notAcquired(Failure)
    /// A lock was released.
    case released(Grant, reply: ReleaseReply, held: Duration)
    /// A batch of leases was renewed.
    case renewed(Renewals)
    /// A lock was lost while it was in use.
    ///
    /// For a lock that a client renews over HTTP, only the resource, the client and the reason are known.
    case lost(Grant, reason: LossReason, held: Duration)
    /// Another user asked the holder to release the lock.
    case revokeRequested(Grant)
    /// A lease was destroyed without a release.
    ///
    /// The lock becomes free when the lease expires.
    case abandoned(Grant)
    /// Work continued for this long after its lease had expired.
    case outlived(Grant, by: Duration)
    /// A release or withdrawal failed.
    ///
    /// It is repeated until the lease has expired.
    case cleanUpFailed(Resource, any Error)
    /// Requests wait for each other in a cycle.
    ///
    /// With ``DeadlockPolicy/detect(after:)``, a request of this service gives up.
    case deadlock(Deadlock)
    /// The mode of a lock was changed, after waiting for this long.
    case converted(Grant, waited: Duration)
    /// The store's signals were interrupted.
    ///
    /// Waiting requests ask the store again.
    case signalsInterrupted

    /// The details of a lock that was granted.
    public struct Acquisition: Sendable {
        /// The way in which a lock was obtained.
        public enum Path: String, Sendable {
            /// The lock was free at the first attempt.
            case free
            /// The request waited in this process or in the store.
            case waited
            /// The same owner already held the lock.
            case reentered
            /// The lock was resumed from a saved grant.
            case resumed
        }

        /// The grant.
        public let grant: Grant
        /// The way in which the lock was obtained.
        public let path: Path
        /// The time from the call to the grant.
        public let waited: Duration
    }

    /// The details of a lock that was not granted.
    public struct Failure: Sendable {
        /// The reason why a lock was not granted.
        public enum Outcome: String, Sendable {
            /// The lock was not free, and the request did not wait.
            case busy
            /// The wait limit was reached.
            case timeout
            /// The request was part of a deadlock, or would have waited for its own owner.
            case deadlock
            /// The caller was cancelled.
            case cancelled
            /// The store or the service failed.
            case failed
        }

        /// The resource.
        public let resource: Resource
        /// The requested lock mode.
        public let mode: LockMode
        /// The reason why the lock was not granted.
        public let outcome: Outcome
        /// The time from the call to its end.
        public let waited: Duration
        /// The error, unless the outcome is ``Outcome/busy``.
        public let error: (any Error)?
    }

    /// The result of a batch of renewals.
    public struct Renewals: Sendable {
        /// The number of renewals that were confirmed.
        public let renewed: Int
        /// The number of leases that the store reported as lost.
        public let lost: Int
        /// The number of renewals without a reply.
        ///
        /// They are repeated.
        public let unknown: Int
        /// The duration of the round trip.
        public let duration: Duration
    }
}

/// An observer of the events of a lock service.
///
/// Observers are called in the task or on the thread in which the event occurs, without a lock of the service being
/// held. They must not block. A span that is current in the caller's task is also current in the observer, except for
/// renewals, losses and revocations.
public protocol LockObserver: Sendable {
    /// Called with each event.
    ///
    /// - Parameter event: The event.
    func observe(_ event: LockEvent)
}

extension LockEvent.Renewals {
    /// Counts the replies of one call of the store.
    init(_ replies: [RenewReply], duration: Duration) {
        var counts = (renewed: 0, lost: 0, unknown: 0)
        for reply in replies {
            switch reply {
            case .renewed: counts.renewed += 1
            case .lost: counts.lost += 1
            case .unknown: counts.unknown += 1
            }
        }
        self.init(renewed: counts.renewed, lost: counts.lost, unknown: counts.unknown, duration: duration)
    }
}
