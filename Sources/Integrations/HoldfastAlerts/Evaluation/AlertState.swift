// SPDX-License-Identifier: Apache-2.0

/// One rule for one combination of labels: whether its alert is firing, and since when.
///
/// ```
///            exceeded                 exceeded for `duration`
///    idle ─────────────▶ pending ───────────────────────────▶ firing
///     ▲                     │ not exceeded                       │
///     ├─────────────────────┘                                    │ clear for `calm`
///     └──────────────────────────────────────────────────────────┘
/// ```
///
/// Only time with data counts. After a longer gap, `duration` and `calm` start again.
struct AlertState: Sendable {
    enum Phase: Sendable {
        case idle
        case pending(since: AlertTime)
        case firing(since: AlertTime, clearSince: AlertTime?)
    }

    /// What an evaluation changed.
    enum Transition: Sendable {
        case began
        case ended
        /// The series of a firing alert is gone.
        case forgotten
    }

    /// How long a firing alert stays without data.
    static let memory: Duration = .seconds(86_400)

    private let duration: Duration
    private let calm: Duration
    private let limits: [AlertLimit]
    /// The measures of the rule's conditions.
    var measures: [MeasureState]
    /// The words that came with the latest sample.
    var wording: AlertWording?
    private var phase = Phase.idle
    /// The latest value of the main condition, if there were events.
    private(set) var value: Double?
    /// The latest evaluation with data.
    private var latest: AlertTime

    init(_ rule: AlertRule, at time: AlertTime) {
        let conditions = rule.conditions
        (self.duration, self.calm) = (rule.duration, rule.calm)
        self.limits = conditions.map(\.limit)
        self.measures = conditions.map { MeasureState($0.measure) }
        self.latest = time
    }

    /// When the condition of a firing alert began to hold.
    var firingSince: AlertTime? {
        if case .firing(let since, _) = self.phase { since } else { nil }
    }

    /// Whether nothing is lost when the state is deleted.
    func isExpired(at time: AlertTime) -> Bool {
        self.firingSince == nil && time.observed - self.latest.observed >= Self.memory
    }

    /// Ends a snapshot.
    mutating func evaluate(at time: AlertTime, longestStep: Duration) -> Transition? {
        let verdict = self.verdict(at: time, longestStep: longestStep)
        guard verdict != .unknown else {
            guard case .firing = self.phase, time.observed - self.latest.observed >= Self.memory else { return nil }
            self.phase = .idle
            return .forgotten
        }
        let isResumed = time.elapsed - self.latest.elapsed > longestStep
        self.latest = time
        return self.advance(verdict, at: time, isResumed: isResumed)
    }

    private mutating func advance(_ verdict: Verdict, at time: AlertTime, isResumed: Bool) -> Transition? {
        switch self.phase {
        case .idle, .pending:
            guard verdict == .exceeded else {
                self.phase = .idle
                return nil
            }
            var start = time
            if case .pending(let since) = self.phase, !isResumed { start = since }
            guard time.observed - start.observed >= self.duration else {
                self.phase = .pending(since: start)
                return nil
            }
            self.phase = .firing(since: start, clearSince: nil)
            return .began
        case .firing(let since, let clearSince):
            guard verdict == .clear else {
                self.phase = .firing(since: since, clearSince: nil)
                return nil
            }
            let start = isResumed ? time : clearSince ?? time
            guard time.observed - start.observed >= self.calm else {
                self.phase = .firing(since: since, clearSince: start)
                return nil
            }
            self.phase = .idle
            return .ended
        }
    }

    /// The combined result of both conditions.
    private mutating func verdict(at time: AlertTime, longestStep: Duration) -> Verdict {
        var verdicts: [Verdict] = []
        for (index, limit) in self.limits.enumerated() {
            let reading = self.measures[index].read(at: time, longestStep: longestStep)
            switch reading {
            case .missing: verdicts.append(.unknown)
            case .quiet: verdicts.append(.clear)
            case .value(let value): verdicts.append(limit.verdict(on: value))
            }
            guard index == 0, reading != .missing else { continue }
            if case .value(let value) = reading { self.value = value } else { self.value = nil }
        }
        // Without data for the main condition, the other one says nothing.
        guard verdicts.first != .unknown else { return .unknown }
        for verdict in [Verdict.clear, .unknown, .between] where verdicts.contains(verdict) { return verdict }
        return .exceeded
    }
}
