// SPDX-License-Identifier: Apache-2.0

import HeapModule
import HoldfastCore

/// Changes of a ``WriteQueue`` that share calls of the writer, and that pause together when those fail.
struct WriteLane: Sendable {
    /// The lanes, in the order in which they get their turn after a failed call.
    ///
    /// A lane that keeps failing pauses, so it cannot keep the others from the source.
    enum Kind: Int, CaseIterable, Sendable {
        /// Changes that were not tried, by the time at which they are written without waiting for more.
        case new
        /// Changes of a call that has failed as a whole. The smallest part goes first, because it most likely succeeds.
        case split
        /// Changes that have replaced a failed one and were not tried.
        case replacing
        /// Changes that have failed by themselves, by the number of attempts that count against them.
        case refused
    }

    /// A position in a queue; among equal ranks, the earlier ticket goes first.
    struct Position: Sendable, Comparable {
        let rank: Int64
        let ticket: UInt64

        static func < (left: Position, right: Position) -> Bool {
            (left.rank, left.ticket) < (right.rank, right.ticket)
        }
    }

    var positions = Heap<Position>()
    /// When the pause ends.
    private(set) var pausedUntil = Int64.min
    private var pause = Duration.zero
    private var failedCalls = 0

    /// Pauses after a call that has written nothing, because the source may be down.
    mutating func backOff(
        afterMoreThan toleratedCalls: Int,
        now: Int64,
        options: WriteBehindOptions,
        using generator: inout some RandomNumberGenerator
    ) {
        self.failedCalls += 1
        guard self.failedCalls > toleratedCalls else { return }
        let pauses = RetrySchedule(base: options.shortestPause, cap: options.longestPause)
        self.pause = pauses.pause(doubling: max(self.pause, pauses.base))
        let pause = max(self.pause * Double.random(in: 0.75...1, using: &generator), options.shortestPause)
        self.pausedUntil = max(self.pausedUntil, now.after(pause))
    }

    /// Ends the pause, because the source works.
    mutating func resume() {
        self.pausedUntil = .min
        self.pause = .zero
        self.failedCalls = 0
    }
}
