// SPDX-License-Identifier: Apache-2.0

/// By how much counters have grown in the latest minutes.
struct CounterWindow: Sendable {
    private struct Point {
        let time: Duration
        let total: Double
    }

    private var total = 0.0
    /// Former totals in order of time.
    ///
    /// The first one is the base of the increase.
    private var points: [Point]

    /// - Parameter start: The time from which increases count.
    init(start: Duration) { self.points = [Point(time: start, total: 0)] }

    mutating func add(_ increase: Double) { self.total += increase }

    /// Ends a snapshot.
    ///
    /// - Parameters:
    ///   - time: The time of the snapshot.
    ///   - length: The length of the window.
    mutating func close(at time: Duration, length: Duration) {
        // About 60 points are precise enough, however often there are snapshots.
        if let last = self.points.last, time - last.time >= length / 60, time > last.time {
            self.points.append(Point(time: time, total: self.total))
        }
        let base = self.points.lastIndex { $0.time <= time - length } ?? 0
        self.points.removeFirst(base)
    }

    /// The increase since the base.
    var increase: Double { self.total - (self.points.first?.total ?? 0) }

    /// The time since the base.
    func covered(at time: Duration) -> Duration { time - (self.points.first?.time ?? time) }
}
