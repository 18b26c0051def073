// SPDX-License-Identifier: Apache-2.0

package import HoldfastCore

/// What the store knows of a schedule, as a pure value.
///
/// Times are seconds since 1970, by the clock of the process that wrote them.
package struct JobRecord: Sendable, Hashable {
    /// The last run that was begun.
    package struct Run: Sendable, Hashable {
        /// The time of the schedule.
        package var time: Int64
        /// How many attempts before this one have ended with their process.
        package var crashes = 0
        /// Who began the attempt; `nil` for an earlier version, which leaves only a completion record.
        package var owner: OwnerID?
        /// The fencing token of the attempt.
        package var token: FencingToken?
        /// When the attempt began.
        package var started: Double?
        /// When it ended.
        package var ended: Double?
        /// How it ended; `nil` while it goes on, and after its process has died.
        package var outcome: JobEvent.Outcome?
        /// The text of its error.
        package var error: String?
    }

    /// How long the record outlasts the next time of its schedule.
    private static let retention: Int64 = 7 * 24 * 60 * 60
    /// The largest number of Unicode scalars in the text of an error.
    private static let longestError = 500

    /// The last run.
    package var run: Run?
    /// When the job last succeeded.
    package var lastSuccess: Double?
    /// The first time of the schedule that has not succeeded since then.
    package var due: Int64?
    /// The next time of the schedule when the record was written.
    package var next: Int64?

    /// The latest time for which a run was begun.
    var latest: Int64?
    /// The last range of earlier times for which none was, because a clock was ahead or nobody was there.
    var gap: Range<Int64>?

    /// Returns whether the schedule has moved on from a time other than that of the last run.
    func isPast(_ time: Int64) -> Bool {
        time != self.run?.time && time <= self.latest ?? .min && self.gap?.contains(time) != true
    }

    /// Returns how long the store has to keep the record.
    func retention(at now: Double) -> Duration {
        .seconds(max(0, (self.next ?? 0) - Int64(now)) + Self.retention)
    }

    /// Sets the next time, and the times that are past.
    mutating func plan(_ schedule: Schedule, at now: Double) {
        if let time = self.run?.time, time > self.latest ?? .min {
            let first = schedule.next(after: self.latest ?? time - StartWindow.clockTolerance) ?? time
            if first < time { self.gap = first..<time }
            self.latest = time
        } else if let time = self.run?.time, let gap = self.gap, gap.contains(time) {
            self.gap = (time + 1)..<gap.upperBound
        }
        self.next = schedule.next(after: max(Int64(now), self.latest ?? .min))
        // A time that has not come may be one of another schedule.
        if self.due ?? .max > Int64(now), self.run?.outcome == .succeeded || self.run == nil { self.due = self.next }
    }

    /// Notes the beginning of an attempt.
    mutating func begin(_ run: Run) { (self.run, self.due) = (run, min(self.due ?? run.time, run.time)) }

    /// Notes how the run for a time has ended.
    mutating func end(_ time: Int64, as outcome: JobEvent.Outcome, error: String?, at now: Double) {
        if self.run?.time != time { self.begin(Run(time: time)) }
        let text = error?.unicodeScalars.prefix(Self.longestError).map { $0.value < 0x20 ? " " : $0 }
        self.run?.outcome = outcome
        self.run?.ended = now
        self.run?.error = text.map { String(String.UnicodeScalarView($0)).withoutControls }
        if outcome == .succeeded { (self.lastSuccess, self.due) = (now, nil) }
    }
}

extension JobRecord.Run {
    /// How the run has ended; `nil` if it is still to be finished.
    var completion: Completion? { self.outcome?.completion }
}

extension JobEvent.Outcome {
    /// The completion record of a run that has ended in this way in this process.
    var completion: Completion? {
        switch self {
        case .succeeded: .done
        case .failed, .timedOut: .failed
        case .interrupted, .succeededElsewhere, .failedElsewhere, .missed, .unrecorded: nil
        }
    }
}

// The stored form: fields with tabs between them, to which later versions can add.
extension JobRecord {
    /// Reads a record; fields that cannot be read count as missing.
    init(_ stored: StoredJob) {
        let fields = stored.content.utf8.split(separator: UInt8(ascii: "\t"), omittingEmptySubsequences: false)
            .map { String(decoding: $0, as: UTF8.self) }
        func field(_ index: Int) -> String? { index < fields.count && !fields[index].isEmpty ? fields[index] : nil }
        func number(_ index: Int) -> Int64? {
            field(index).flatMap { Int64($0) }.flatMap { $0.magnitude < 1 << 50 ? $0 : nil }
        }
        func moment(_ index: Int) -> Double? { number(index).map { Double($0) / 1000 } }
        (self.next, self.due, self.lastSuccess) = (number(0), number(1), moment(2))
        self.latest = number(3)
        if let start = number(4), let end = number(5), start <= end { self.gap = start..<end }
        self.run = number(6).map { time in
            Run(
                time: time,
                crashes: Int(number(7) ?? 0),
                owner: OwnerID(line: fields.dropFirst(13).prefix(6).joined(separator: "\t")),
                token: field(8).flatMap { UInt64($0) }.map { FencingToken(rawValue: $0) },
                started: moment(9),
                ended: moment(10),
                // An outcome of a later version has ended the run too.
                outcome: field(11).map { JobEvent.Outcome(rawValue: $0) ?? .failed },
                error: field(12)
            )
        }
    }

    /// The stored form.
    var content: String {
        func number(_ value: Int64?) -> String { value.map { String($0) } ?? "" }
        func moment(_ value: Double?) -> String { number(value.map { Int64(($0 * 1000).rounded()) }) }
        var fields = [number(self.next), number(self.due), moment(self.lastSuccess)]
        fields += [self.latest, self.gap?.lowerBound, self.gap?.upperBound].map(number)
        if let run = self.run {
            fields += [number(run.time), String(run.crashes), run.token.map { String($0.rawValue) } ?? ""]
            fields += [moment(run.started), moment(run.ended), run.outcome?.rawValue ?? "", run.error ?? ""]
            fields.append(run.owner?.line ?? "")
        }
        return fields.joined(separator: "\t")
    }
}
