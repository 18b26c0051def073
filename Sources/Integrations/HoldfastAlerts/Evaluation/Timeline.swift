// SPDX-License-Identifier: Apache-2.0

import HoldfastSystem

/// The moment of an evaluation.
struct AlertTime: Sendable {
    /// The time since the first evaluation.
    ///
    /// It never runs backwards.
    var elapsed: Duration = .zero
    /// The elapsed time without long gaps, in which the machine slept or no evaluation ran.
    var observed: Duration = .zero
    /// The time of day, for messages only.
    var date = Date(timeIntervalSince1970: 0)
}

/// Tracks elapsed time, with and without long gaps.
struct Timeline: Sendable {
    /// A longer step is a gap.
    let longestStep: Duration
    private(set) var now = AlertTime()
    private var latest: ContinuousClock.Instant?

    /// - Parameter interval: The usual time between two evaluations.
    init(interval: Duration) { self.longestStep = max(interval * 4, .seconds(120)) }

    mutating func advance(to instant: ContinuousClock.Instant, date: Date) {
        let step = max(self.latest.map { $0.duration(to: instant) } ?? .zero, .zero)
        self.latest = instant
        self.now.elapsed += step
        if step <= self.longestStep { self.now.observed += step }
        self.now.date = date.clamped
    }
}

extension Date {
    /// The date, or the nearest one that has four digits for the year.
    var clamped: Date {
        let seconds = self.timeIntervalSince1970
        return Date(timeIntervalSince1970: seconds.isNaN ? 0 : min(max(seconds, -62_135_596_800), 253_402_300_799))
    }
}

extension Duration {
    var inSeconds: Double { self / .seconds(1) }
}
