// SPDX-License-Identifier: Apache-2.0

/// Reads the reports of 0.5 too, whose processes judge their calls themselves.
///
/// Those reports are a released format, so no version deletes this file.
extension RecentCalls {
    private enum Member: CodingKey {
        case succeeded, failed, repeated, error, queue, failures, locks
        case open, oldest, overdue, growing
    }

    /// Reads the facts, or derives them from the judgement of a process of 0.5.
    package init(from decoder: any Decoder) throws {
        self.init()
        let members = try decoder.container(keyedBy: Member.self)
        self.succeeded = try members.decode(UInt32.self, forKey: .succeeded)
        self.failed = try members.decode(UInt32.self, forKey: .failed)
        self.repeated = try members.decodeIfPresent(UInt32.self, forKey: .repeated)
        self.error = try members.decodeIfPresent(String.self, forKey: .error)
        self.queue = try members.decodeIfPresent(Queue.self, forKey: .queue)
        self.failures = try members.decodeIfPresent(Failures.self, forKey: .failures)
        self.locks = try members.decodeIfPresent([String: RecentCalls].self, forKey: .locks)
        if self.failures == nil, self.failed > 0 { self.failures = Failures() }
        guard let overdue = try members.decodeIfPresent(UInt32.self, forKey: .overdue), overdue > 0 else { return }
        var queue = Queue()
        queue.open = try members.decodeIfPresent(UInt32.self, forKey: .open) ?? overdue
        queue.oldest = try members.decodeIfPresent(UInt32.self, forKey: .oldest) ?? 0
        queue.late = overdue
        queue.longestDelay = queue.oldest
        queue.growth = try members.decodeIfPresent(Bool.self, forKey: .growing) == true ? overdue : 0
        self.queue = queue
    }
}
