// SPDX-License-Identifier: Apache-2.0

import HoldfastCore

/// The last pause or resume of a job.
///
/// It is a record of its own with its own lock, so that it can be written during a run, and no run can overwrite it.
package struct JobPause: Sendable, Hashable {
    /// By how many seconds an operator's clock may be ahead.
    private static let allowedLead = 5.0

    /// Whether the job is paused, or has been resumed.
    package var isPaused: Bool
    /// Since when, in seconds since 1970.
    package var since: Double
    /// Who did it.
    package var actor: String
    /// Why.
    package var reason: String?

    /// Returns the name of the record for a job.
    static func name(of job: Resource) throws(LockError) -> Resource { try job.appending("job-pause") }

    /// Returns the time up to which no time of the schedule is owed.
    func end(at now: Double) -> Int64 {
        if self.isPaused { return Int64(now) }
        // A resume by a clock that is ahead must not prolong the pause.
        return self.since <= now + Self.allowedLead ? Int64(self.since) : 0
    }
}
