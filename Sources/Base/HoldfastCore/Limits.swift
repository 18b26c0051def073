// SPDX-License-Identifier: Apache-2.0

/// Limits of the lock engine, with their reasons.
public enum Limits {
    /// The shortest lease.
    ///
    /// With a shorter lease, a scheduling delay on a busy machine would look like a dead holder.
    public static let minimumLease: Duration = .milliseconds(100)
    /// The longest lease.
    ///
    /// It limits how long a forgotten lock blocks others.
    public static let maximumLease: Duration = .seconds(24 * 60 * 60)
    /// The longest time for which `once` remembers: 30 days.
    package static let maximumRetention: Duration = .seconds(30 * 24 * 60 * 60)
    /// The longest wait limit.
    ///
    /// Longer limits are shortened to this value. Ten years can be added to any instant without an overflow.
    public static let maximumWait: Duration = .seconds(10 * 365 * 24 * 60 * 60)
    /// The longest lock delay, the same as in Consul.
    public static let maximumLockDelay: Duration = .seconds(60)
    /// The default time that a waiter has to claim a lock that was handed over to it.
    ///
    /// A dead waiter delays the queue by at most this time.
    public static let defaultClaimTimeout: Duration = .seconds(1)
    /// How far each step of priority moves a request forward in the queue.
    public static let priorityHeadStart: Duration = .seconds(1)
    /// The range of priorities, which moves a request by up to 100 s in either direction.
    public static let priorities = -100...100
    /// The difference between the check times of two neighbours in a queue.
    ///
    /// When a holder's lease ends, the waiters check one after the other instead of all at once. The total delay is
    /// limited by ``maximumCheckSpread``.
    public static let checkSpread: Duration = .milliseconds(5)
    /// The largest delay of a waiter's check due to its position in the queue.
    public static let maximumCheckSpread: Duration = .milliseconds(500)
    /// The largest number of waiters for one resource in a store.
    ///
    /// Each waiter uses memory, and a larger number indicates an error in the program.
    public static let maximumWaiters = 10_000
    /// The largest number of holders that a reply lists as blockers.
    ///
    /// It lists those whose leases end first. This keeps replies small for locks with thousands of readers. Operators
    /// can list all holders.
    public static let maximumBlockers = 100
    /// The largest number of grants in one renewal call.
    public static let maximumRenewalBatch = 1000
    /// The largest number of resources in one page of a survey.
    public static let maximumSurveyPage = 1000
    /// The number of ended requests that a lock table remembers in order to recognize late copies of them.
    public static let rememberedRequests = 4096
    /// How often a client with open connections finds out what a new connection would get from its address.
    package static let endpointCheckInterval: Duration = .seconds(10)
    /// The largest number of resources that a deadlock check reads.
    ///
    /// Longer chains do not occur in practice.
    public static let maximumWaitGraph = 1000
    /// The largest number of held grants that a waiting request lists.
    ///
    /// They are sent with the request.
    public static let maximumHolding = 64
}
