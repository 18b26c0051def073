// SPDX-License-Identifier: Apache-2.0

public import HoldfastCore

/// An election of one leader among candidates in any number of processes.
///
/// ```swift
/// let election = try LeaderElection("scheduler", on: locks)
/// try await election.campaign { term in
///     try await schedule(fencedBy: term.token)             // cancelled before the term can end
/// }
/// ```
///
/// The leader holds an exclusive lock on the election's name, and the other candidates wait in the lock's queue in
/// order of arrival. If the leader resigns, the next candidate leads at once. If the leader dies, the next candidate
/// leads when the lease expires.
///
/// The terms of two leaders do not overlap on their own clocks, and work under ``withLeadership(_:)`` is cancelled a
/// margin before the term can end. A leader that was paused or disconnected can still *act* after its term. Pass
/// ``LeadershipTerm/token`` to the systems that the leader writes to.
public final class LeaderElection: Sendable {
    /// The current leader.
    public struct Leader: Sendable, Hashable {
        /// The owner that leads, or `nil` when its description cannot be read.
        public let owner: OwnerID?
        /// The fencing token of the term, if the store reports it.
        public let token: FencingToken?

        /// The name that the leader registered as a candidate.
        public var candidate: String? { self.owner?.label }
    }

    /// The name of the election.
    public let resource: Resource
    private let locks: LockService
    private let candidate: String?
    private let lease: Duration?
    private let interval: Duration

    /// Creates a description of an election.
    ///
    /// Nothing is sent.
    ///
    /// - Parameters:
    ///   - resource: The name of the election.
    ///   - locks: The service that keeps the election.
    ///   - candidate: A name or address that others see when this candidate leads: at most
    ///     ``OwnerID/maximumLabelLength`` bytes of UTF-8 without control characters.
    ///   - lease: How long a leader that died delays the next one; `nil` for the configured lease.
    ///   - interval: The time between two reads of ``observe()``, 10 ms to 24 h; 1 s by default.
    /// - Throws: ``LockError`` with code ``LockError/Code/invalidArgument`` when an argument is out of range.
    public init(
        _ resource: Resource,
        on locks: LockService,
        candidate: String? = nil,
        lease: Duration? = nil,
        lookingEvery interval: Duration = Changes<Leader?>.defaultInterval
    ) throws(LockError) {
        try Changes<Leader?>.check(interval)
        if let candidate, !OwnerID.carries(candidate) {
            throw LockError(
                .invalidArgument,
                "a candidate's name must have at most \(OwnerID.maximumLabelLength) bytes and no control characters"
            )
        }
        self.resource = resource
        self.locks = locks
        self.candidate = candidate
        self.lease = lease
        self.interval = interval
    }

    /// Waits until this candidate is elected, runs work as the leader, and resigns.
    ///
    /// The function runs one term. The work is **cancelled a margin before the term can end**, and then awaited. The
    /// margin is a tenth of the lease unless configured otherwise. If the task is cancelled, for example by a service
    /// that shuts down, the work is cancelled and the leader resigns.
    ///
    /// - Parameter work: The work of the leader.
    /// - Returns: The result of the work.
    /// - Throws: The error of the work; ``LockError`` with code ``LockError/Code/lost`` when the term ended before
    ///   the work, or with another code when the store fails; or `CancellationError`.
    public func withLeadership<Result: Sendable>(
        _ work: @escaping @Sendable (LeadershipTerm) async throws -> Result
    ) async throws -> Result {
        let lease = try await self.stand(as: self.makeWork())
        let term = LeadershipTerm(lease)
        return try await self.locks.holding([lease]) { try await work(term) }
    }

    /// Runs work in each term of this candidate until the task is cancelled.
    ///
    /// The work of a term is **cancelled a margin before the term can end**, and then awaited. After each term, and
    /// after the work has returned, the candidate stands for election again. After its first answer, no error of the
    /// store ends the campaign. The function returns when the task is cancelled.
    ///
    /// - Parameter work: The work of one term. Errors that it throws after the term was lost are ignored.
    /// - Throws: The error of the work, which ends the campaign; or ``LockError`` when the store refuses the first request,
    ///   or the service has stopped.
    public func campaign(_ work: @escaping @Sendable (LeadershipTerm) async throws -> Void) async throws {
        try await self.campaign(as: self.makeWork(), work) { if let error = $0 { throw error } }
    }

    /// Returns a campaign that logs the errors of its work, and pauses after each term that the work has ended.
    package func job(_ work: @escaping @Sendable (LeadershipTerm) async throws -> Void) throws(LockError)
        -> BackgroundJob
    {
        try self.locks.engine.check(self.options, for: self.resource)
        let (background, clock) = (self.makeWork(), self.locks.engine.clock)
        return BackgroundJob(work: background) {
            try await self.campaign(as: background, work) { error in
                if let error {
                    background.warn("the work of a leader failed; it stands for election again", error: error)
                }
                try? await clock.sleep(until: clock.now.advanced(by: BackgroundWork.pause), tolerance: nil)
            }
        }
    }

    /// Runs work in each term, and calls `afterWork` with its error unless the term was lost or the task cancelled.
    private func campaign(
        as background: BackgroundWork,
        _ work: @escaping @Sendable (LeadershipTerm) async throws -> Void,
        afterWork: ((any Error)?) async throws -> Void
    ) async throws {
        var terms = LeadershipCampaign.Iterator(of: self, as: background)
        while let term = try await terms.next() {
            var failure: (any Error)?
            do { try await self.locks.holding([term.lease]) { try await work(term) } } catch { failure = error }
            guard !Task.isCancelled, term.lease.core.loss == nil, !term.lease.core.wasGoneAtRelease else { continue }
            self.locks.engine.calls.count(.leader, on: self.resource, error: failure)
            try await afterWork(failure)
        }
    }

    /// Returns the terms of this candidate as a sequence; each element is a term that has just begun.
    ///
    /// Prefer ``campaign(_:)``. The body of a loop over the terms is **not cancelled** when a term is lost. It
    /// continues while the next leader works, unless it calls ``LeadershipTerm/checkValid()`` before each side effect.
    /// Each campaign is a separate candidate, also within one process.
    public func campaign() -> LeadershipCampaign { LeadershipCampaign(election: self) }

    /// Returns the current leader.
    ///
    /// Takes one round trip. The result can be outdated by the time it is returned.
    ///
    /// - Returns: The leader, or `nil` when there is none.
    /// - Throws: ``LockError`` when the store fails.
    public func leader() async throws -> Leader? { try await Self.leader(of: self.resource, in: self.locks) }

    /// A sequence of leaders for followers: the current one, and each new one; `nil` while there is none.
    ///
    /// Reads the store every second or at the interval of the election. Each read takes one round trip. See
    /// ``Changes``. If the same candidate is elected twice in a row, it is reported again with its new token.
    public func observe() -> Changes<Leader?> {
        Changes(of: self.resource, every: self.interval, in: self.locks.engine) {
            [resource = self.resource, locks = self.locks] in
            try await Self.leader(of: resource, in: locks)
        }
    }

    private var options: LockOptions { LockOptions(lease: self.lease, label: self.candidate) }

    func makeWork() -> BackgroundWork { BackgroundWork("election", of: self.resource, in: self.locks.engine) }

    func stand(as work: BackgroundWork) async throws -> Lease {
        try await self.locks.standBy(for: self.resource, options: self.options, as: work)
    }

    private static func leader(of resource: Resource, in locks: LockService) async throws -> Leader? {
        guard let holder = try await locks.holders(of: resource).first, !holder.isAccepting else { return nil }
        return Leader(owner: holder.owner, token: holder.fencingToken)
    }
}
