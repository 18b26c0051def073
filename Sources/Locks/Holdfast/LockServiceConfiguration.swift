// SPDX-License-Identifier: Apache-2.0

public import HoldfastCore

/// The settings of a lock service.
public struct LockServiceConfiguration: Sendable {
    /// The lease of locks that do not set their own, 100 ms to 24 h; 30 s by default.
    ///
    /// The service renews leases automatically. The lease therefore limits how long a dead holder blocks others, not
    /// how long a live holder can work.
    public var lease: Duration = .seconds(30)
    /// When leases are renewed, and how long before the deadline work is cancelled.
    public var timeline = LeaseTimeline.Policy()
    /// How long a waiting request has to claim a lock that the store handed over to it; 1 s by default.
    ///
    /// A waiter that died delays the queue by at most this time. A request whose process is too busy to answer within
    /// this time loses its position in the queue.
    public var claimTimeout: Duration = Limits.defaultClaimTimeout
    /// How long a request waits for ``LockService/run()`` to start before it throws `notRunning`; 10 s by default.
    ///
    /// The services of a group can start in any order, so a request can come first. A request with a wait limit that is
    /// shorter than this timeout waits for as long as its limit, but at least 1 s, or this timeout if that is shorter.
    /// A request that does not queue, such as `tryAcquire`, has no wait limit and waits for the whole timeout.
    public var startupTimeout: Duration = .seconds(10)
    /// How long a waiting request tolerates a store that does not answer; 5 s by default.
    ///
    /// After that it throws ``LockError/Code/storeUnavailable``. The default is longer than the restart of a server
    /// takes.
    public var outageTimeout: Duration = .seconds(5)
    /// Whether an owner that already holds a resource acquires it again at once, without a call to the store.
    ///
    /// On by default. The owner is passed on only by a scoped lock and its child tasks, or by `Lease.within(_:)`. It
    /// never depends on the thread or task.
    public var isReentrant = true
    /// What the service does about deadlocks; by default it checks for them after 200 ms of waiting and ends them.
    public var deadlocks = DeadlockPolicy.detect(after: .milliseconds(200))
    /// The owner that this service acts for, if it was started by work that holds locks elsewhere.
    ///
    /// `holdfast run` passes its owner on to the commands that it starts. `nil` if the service creates owners of its
    /// own.
    public var inherited: InheritedOwner?
    /// The program name in owner descriptions, or `nil` for the name of the executable.
    public var program: String?
    /// The shortest time that the store has to answer a request, whatever its wait limit.
    package var shortestRequest = Engine.grace

    /// Creates a configuration with the default values.
    public init() {}

    /// Checks that all settings are within their ranges.
    ///
    /// - Throws: ``LockError`` with code ``LockError/Code/invalidArgument``.
    func validate() throws(LockError) {
        guard self.timeline.marginFraction > 0, self.timeline.marginFraction <= 0.5 else {
            throw LockError(.invalidArgument, "the margin must be above 0 and at most 0.5 of the lease")
        }
        // For the shortest lease, the drift allowance takes 3 % of it; the reply to a renewal also needs time.
        guard self.timeline.renewalFraction >= 0.01,
            self.timeline.renewalFraction + self.timeline.marginFraction <= 0.9
        else {
            throw LockError(
                .invalidArgument,
                "the renewal fraction must be at least 0.01, and at most 0.9 together with the margin"
            )
        }
        guard self.claimTimeout > .zero, self.claimTimeout <= Limits.maximumLease else {
            throw LockError(
                .invalidArgument,
                "the claim timeout must be above zero and at most 24 h"
            )
        }
        if let delay = self.deadlocks.delay, delay <= .zero || delay > Limits.maximumLease {
            throw LockError(.invalidArgument, "the delay of deadlock checks must be above zero and at most 24 h")
        }
        let limits = Duration.zero...Limits.maximumLease
        guard limits.contains(self.startupTimeout), limits.contains(self.outageTimeout) else {
            throw LockError(.invalidArgument, "the startup and outage timeouts must be 0 to 24 h")
        }
    }
}
