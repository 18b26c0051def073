// SPDX-License-Identifier: Apache-2.0

package import Holdfast

/// The rules by which the verdict judges calls, with all their thresholds but `CallKind.limit`.
///
/// Docs/Reference/Metrics.md states them.
enum CallRules {
    /// The number of calls that make a pattern; `HoldfastFailuresRepeat` fires from the same number on.
    static let several = 3
    /// One failure is ordinary beside this many successes.
    fileprivate static let successesPerFailure = 19
    /// How long a failure counts while no call succeeds.
    static let memory: Duration = .seconds(60)
    /// Failures within this time are a burst, which ends before its alert; longer than the default timeout of a load.
    fileprivate static let burst: Duration = .seconds(35)
}

/// What the store and the processes together know of one queue.
struct QueueFacts {
    enum Trouble { case grows, standsStill }

    /// The wait of the oldest call, and the longest wait beyond what a caller has asked for.
    var oldest: Duration = .zero
    var longestDelay: Duration = .zero
    /// The time since the queue last advanced.
    var sinceTurn: Duration?
    /// The greatest growth in one process.
    private var growth = 0

    init(_ queues: [RecentCalls.Queue]) {
        self.oldest = .seconds(queues.map(\.oldest).max() ?? 0)
        self.longestDelay = .seconds(queues.map(\.longestDelay).max() ?? 0)
        self.sinceTurn = queues.compactMap(\.sinceTurn).min().map { .seconds($0) }
        self.growth = Int(queues.map(\.growth).max() ?? 0)
    }

    /// The one answer to whether a queue is in trouble.
    ///
    /// A queue may pause for the limit of its kind, and for as long as its oldest call has seen it advance. So workers
    /// that take turns are no trouble, whatever a turn takes.
    func trouble(for kind: CallKind) -> Trouble? {
        // The readers of a slow load pile up too, but are all served at once.
        let wait = kind == .acquisition ? self.oldest : self.longestDelay
        if wait >= kind.limit, self.growth >= CallRules.several { return .grows }
        let pause = min(self.sinceTurn ?? self.oldest, self.oldest)
        return self.longestDelay >= kind.limit && pause >= kind.limit + (self.oldest - pause) ? .standsStill : nil
    }
}

extension RecentCalls {
    /// Whether the last call has failed, or more than one in twenty.
    package var isFailing: Bool {
        self.unanswered > 0 || self.isCurrent && Int(self.failed) * CallRules.successesPerFailure > Int(self.succeeded)
    }

    /// Whether several calls have failed, and most; that makes one lock a problem among many that work.
    var failsRepeatedly: Bool {
        self.unanswered >= CallRules.several
            || self.isCurrent && self.failed >= CallRules.several && self.failed > self.succeeded
    }

    /// The failures that count towards an alert; callers who leave do so only while no call succeeds.
    var failuresInARow: Int {
        guard let failures = self.failures, self.isFailing,
            .seconds(failures.age) < CallRules.burst || .seconds(failures.duration) > CallRules.burst
        else { return 0 }
        return max(Int(self.repeated ?? self.failed), self.unanswered)
    }

    /// The calls that have failed since the last success.
    var unanswered: Int {
        // The store is checked by itself, so its errors need no memory.
        guard let failures = self.failures,
            failures.isTransient ? self.isCurrent : .seconds(failures.age) < CallRules.memory
        else { return 0 }
        return Int(failures.sinceSuccess)
    }

    private var isCurrent: Bool { self.failures.map { .seconds($0.age) < Self.window } ?? false }

    /// Returns the facts of a final report as they stand some time later; no success can follow its failures.
    func aged(by age: Duration) -> RecentCalls {
        var calls = self
        calls.queue = nil
        calls.failures?.isTransient = false
        calls.failures?.age = UInt32(clamping: Int64(self.failures?.age ?? 0) + age.components.seconds)
        calls.locks = self.locks?.mapValues { $0.aged(by: age) }
        return calls
    }
}
