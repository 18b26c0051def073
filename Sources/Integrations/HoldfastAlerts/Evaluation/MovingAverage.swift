// SPDX-License-Identifier: Apache-2.0

/// An average in which values lose their weight with time.
struct MovingAverage: Sendable {
    private let past: Double
    private var sum = 0.0
    private var weight = 0.0
    private var updatedAt: Duration?
    /// The time that values were observed for, in seconds.
    private var observed = 0.0
    private var restartedAt: Duration?

    init(past: Duration) { self.past = max(past.inSeconds, 1) }

    /// Notes that the observed program restarted: its caches are empty, and its values are not the usual ones.
    mutating func restart(at time: Duration) { self.restartedAt = time }

    /// Compares a value with the average of those before it, and adds it.
    ///
    /// - Parameters:
    ///   - value: The value.
    ///   - time: The observed time.
    ///   - longestStep: The longest time that a value counts for.
    /// - Returns: The average, or `nil` if too little is known.
    mutating func average(before value: Double, at time: Duration, longestStep: Duration) -> Double? {
        if let restartedAt {
            guard (time - restartedAt).inSeconds >= self.past / 48 else { return nil }
            self.restartedAt = nil
            self.updatedAt = nil
        }
        let average = self.observed >= self.past / 24 && self.weight > 0 ? self.sum / self.weight : nil
        let step = min(time - (self.updatedAt ?? time), longestStep).inSeconds
        let share = step / self.past
        self.sum = (self.sum + value * share) / (1 + share)
        self.weight = (self.weight + share) / (1 + share)
        self.observed += step
        self.updatedAt = time
        return average
    }
}
