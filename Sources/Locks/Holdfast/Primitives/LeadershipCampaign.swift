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
/// If the store is down, read-only or full, the candidate stands for election again. After the first answer, it does so
/// after every other refusal too. If the task is cancelled, the candidate
/// resigns or leaves the queue, and the sequence ends. If the service stops, the sequence throws
/// ``LockError/Code/notRunning``.
public struct LeadershipCampaign: AsyncSequence, Sendable {
    /// A term that this candidate has won.
    public typealias Element = LeadershipTerm

    /// How long a candidate pauses after an error of the store.
    public static let pauseAfterOutage: Duration = BackgroundWork.pause

    let election: LeaderElection

    /// Creates an iterator, which is a separate candidate.
    public func makeAsyncIterator() -> Iterator { Iterator(of: self.election, as: self.election.makeWork()) }

    /// Stands for election again after each term.
    public struct Iterator: AsyncIteratorProtocol {
        private let election: LeaderElection
        private let work: BackgroundWork
        private var term: LeadershipTerm?

        init(of election: LeaderElection, as work: BackgroundWork) { (self.election, self.work) = (election, work) }

        /// Resigns from the current term and waits for the next one.
        ///
        /// - Returns: The next term, or `nil` when the task is cancelled.
        /// - Throws: ``LockError`` when the store refuses the first request, or the service has stopped.
        public mutating func next() async throws -> LeadershipTerm? {
            await self.term?.resign()
            self.term = nil
            let (election, work) = (self.election, self.work)
            do {
                try Task.checkCancellation()
                self.term = LeadershipTerm(try await work.retrying { try await election.stand(as: work) })
            } catch is CancellationError {}
            return self.term
        }
    }
}
