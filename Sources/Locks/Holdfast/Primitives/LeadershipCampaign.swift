// SPDX-License-Identifier: Apache-2.0

import HoldfastCore

/// The terms of one candidate as a sequence.
///
/// ```swift
/// for try await term in election.campaign() {
///     while let job = await jobs.next() {
///         try term.checkValid()                        // nothing else ends this loop when the term is lost
///         try await run(job, fencedBy: term.token)
///     }
/// }
/// ```
///
/// The body of the loop is not cancelled when the term is lost. End it yourself with ``LeadershipTerm/checkValid()`` or
/// ``LeadershipTerm/ended()``, or use ``LeaderElection/campaign(_:)``, which cancels its work.
///
/// When the loop asks for the next term, the candidate resigns from the current one and goes to the end of the queue.
/// If you leave the loop early, call ``LeadershipTerm/resign()`` first. Otherwise the term continues until its object
/// is destroyed and its lease has expired.
///
/// If the store does not answer, the candidate stands for election again. If the task is cancelled, the candidate
/// resigns or leaves the queue, and the sequence ends. If the service stops, the sequence throws
/// ``LockError/Code/notRunning``.
public struct LeadershipCampaign: AsyncSequence, Sendable {
    /// A term that this candidate has won.
    public typealias Element = LeadershipTerm

    /// How long a candidate pauses after the store did not answer for the service's outage timeout.
    public static let pauseAfterOutage: Duration = .seconds(1)

    private let clock: any LeaseClock
    private let stand: @Sendable () async throws -> LeadershipTerm

    init(clock: any LeaseClock, _ stand: @escaping @Sendable () async throws -> LeadershipTerm) {
        self.clock = clock
        self.stand = stand
    }

    /// Creates an iterator, which is a separate candidate.
    public func makeAsyncIterator() -> Iterator { Iterator(campaign: self) }

    /// Stands for election again after each term.
    public struct Iterator: AsyncIteratorProtocol {
        private let campaign: LeadershipCampaign
        private var term: LeadershipTerm?

        init(campaign: LeadershipCampaign) { self.campaign = campaign }

        /// Resigns from the current term and waits for the next one.
        ///
        /// - Returns: The next term, or `nil` when the task is cancelled.
        /// - Throws: ``LockError`` when the store refuses the request or the service has stopped.
        public mutating func next() async throws -> LeadershipTerm? {
            await self.term?.resign()
            self.term = nil
            while !Task.isCancelled {
                do {
                    self.term = try await self.campaign.stand()
                    return self.term
                } catch is CancellationError {
                    return nil
                } catch let error as LockError where error.code == .storeUnavailable {
                    try? await self.campaign.clock.sleep(
                        until: self.campaign.clock.now.advanced(by: LeadershipCampaign.pauseAfterOutage),
                        tolerance: nil
                    )
                }
            }
            return nil
        }
    }
}
