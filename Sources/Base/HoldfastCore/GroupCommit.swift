// SPDX-License-Identifier: Apache-2.0

import DequeModule
import Synchronization

/// Lets one caller at a time do the jobs of all that wait, as a database commits many transactions with one flush.
///
/// A caller that finds its lane idle leads at once. Others queue, and the first of them leads next. No task of its own is
/// needed, and no job waits for a timer. A leader takes followers, finishes each, and then calls ``passOn(_:)`` or
/// ``fail(_:with:)``. The wait ignores cancellation, because a job may be under way.
package final class GroupCommit<Lane: Hashable & Sendable, Job: Sendable, Reply: Sendable>: Sendable {
    /// A caller that waits for a leader to do its job.
    package struct Follower: Sendable {
        package let job: Job
        fileprivate let caller: CheckedContinuation<Reply?, Never>

        /// Resumes the caller; call it once.
        package func finish(with reply: Reply) { self.caller.resume(returning: reply) }
    }

    /// The followers of each lane that has a leader.
    private let lanes = Mutex<[Lane: Deque<Follower>]>([:])

    /// Creates a group commit whose lanes are all idle.
    package init() {}

    /// Waits until another caller has done a job, and returns its reply; `nil` if this caller is to lead.
    @concurrent
    package func join(_ lane: Lane, with job: Job) async -> Reply? {
        await withCheckedContinuation { caller in
            let leads = self.lanes.withLock { lanes in
                if lanes[lane]?.append(Follower(job: job, caller: caller)) != nil { return false }
                lanes[lane] = []
                return true
            }
            if leads { caller.resume(returning: nil) }
        }
    }

    /// Takes followers in their order, for as long as a closure has room for their jobs.
    package func takeFollowers(of lane: Lane, while hasRoom: (Job) -> Bool) -> [Follower] {
        self.lanes.withLock { lanes in
            var taken: [Follower] = []
            while let next = lanes[lane]?.first, hasRoom(next.job) {
                lanes[lane]?.removeFirst()
                taken.append(next)
            }
            return taken
        }
    }

    /// Returns followers whose jobs were not done to the front of their lane.
    package func putBack(_ followers: [Follower], into lane: Lane) {
        self.lanes.withLock { $0[lane]?.prepend(contentsOf: followers) }
    }

    /// Lets the next caller lead.
    package func passOn(_ lane: Lane) {
        let next = self.lanes.withLock { lanes -> Follower? in
            if let next = lanes[lane]?.popFirst() { return next }
            lanes[lane] = nil
            return nil
        }
        next?.caller.resume(returning: nil)
    }

    /// Finishes all that still wait with the reply of an outage, so that none waits for several timeouts.
    package func fail(_ lane: Lane, with reply: Reply) {
        for follower in self.lanes.withLock({ $0.removeValue(forKey: lane) }) ?? [] { follower.finish(with: reply) }
    }
}
