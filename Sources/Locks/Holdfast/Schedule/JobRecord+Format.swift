// SPDX-License-Identifier: Apache-2.0

import HoldfastCore

/// The stored form of a record: fields with tabs between them, to which later versions can add.
///
/// A field that is empty or cannot be read counts as missing.
struct RecordFields {
    /// The largest number of Unicode scalars in a user's text.
    private static let longestText = 500

    private var fields: [String]

    init(_ content: String = "") {
        self.fields = content.utf8.split(separator: UInt8(ascii: "\t"), omittingEmptySubsequences: false)
            .map { String(decoding: $0, as: UTF8.self) }
    }

    var content: String { self.fields.joined(separator: "\t") }

    /// Returns a user's text as a field can keep it.
    static func shortened(_ text: String) -> String {
        var scalars = text.unicodeScalars.prefix(Self.longestText).map { $0.value < 0x20 ? " " : $0 }
        while scalars.last == " " { scalars.removeLast() }
        return String(String.UnicodeScalarView(scalars)).withoutControls
    }

    subscript(index: Int) -> String? {
        get { index < self.fields.count && !self.fields[index].isEmpty ? self.fields[index] : nil }
        set {
            self.fields += repeatElement("", count: max(0, index + 1 - self.fields.count))
            self.fields[index] = newValue ?? ""
        }
    }

    /// All fields from one on, as the content of another record.
    subscript(from index: Int) -> String? {
        get { index < self.fields.count ? self.fields[index...].joined(separator: "\t") : nil }
        set { if let newValue { self[index] = newValue } }
    }

    subscript(number index: Int) -> Int64? {
        get { self[index].flatMap { Int64($0) }.flatMap { $0.magnitude < 1 << 50 ? $0 : nil } }
        set { self[index] = newValue.map { String($0) } }
    }

    /// Seconds, which are stored as milliseconds.
    subscript(seconds index: Int) -> Double? {
        get { self[number: index].map { Double($0) / 1000 } }
        set { self[number: index] = newValue.map { Int64(($0 * 1000).rounded()) } }
    }

    subscript(token index: Int) -> FencingToken? {
        get { self[index].flatMap { UInt64($0) }.map { FencingToken(rawValue: $0) } }
        set { self[index] = newValue.map { String($0.rawValue) } }
    }

    /// An outcome of a later version has ended its run too.
    subscript(outcome index: Int) -> JobEvent.Outcome? {
        get { self[index].map { JobEvent.Outcome(rawValue: $0) ?? .failed } }
        set { self[index] = newValue?.rawValue }
    }

    /// Ranges as `START,END`, with spaces between them.
    subscript(ranges index: Int) -> [Range<Int64>] {
        get { Self.ranges(in: self[index] ?? "") }
        set { self[index] = newValue.map { "\($0.lowerBound),\($0.upperBound)" }.joined(separator: " ") }
    }

    static func ranges(in text: String) -> [Range<Int64>] {
        text.split(separator: " ").compactMap { text in
            let ends = text.split(separator: ",").compactMap { Int64($0) }.filter { $0.magnitude < 1 << 50 }
            return ends.count == 2 && ends[0] <= ends[1] ? ends[0]..<ends[1] : nil
        }
    }

    /// Open times as `TIME REASON ERROR`, with `|` between them, which an error has as `¦`.
    subscript(openTimes index: Int) -> [TimeAccount.OpenTime] {
        get {
            (self[index] ?? "").utf8.split(separator: UInt8(ascii: "|")).compactMap { entry in
                let words = entry.split(separator: UInt8(ascii: " "), maxSplits: 2).map {
                    String(decoding: $0, as: UTF8.self)
                }
                guard words.count > 1, let time = Int64(words[0]), time.magnitude < 1 << 50 else { return nil }
                return .init(time: time, reason: .init(rawValue: words[1]) ?? .failed, error: words.dropFirst(2).first)
            }
        }
        set {
            self[index] = newValue.map { open in
                "\(open.time) \(open.reason.rawValue)\(open.error.map { " " + Self.withoutBars($0) } ?? "")"
            }.joined(separator: "|")
        }
    }

    /// Open ranges as `FIRST,LAST;COUNT;REASON;SCHEDULE;ERROR`, with `|` between them.
    subscript(openRanges index: Int) -> [OpenRange] {
        get {
            (self[index] ?? "").utf8.split(separator: UInt8(ascii: "|")).compactMap { entry in
                let parts = entry.split(separator: UInt8(ascii: ";"), maxSplits: 4, omittingEmptySubsequences: false)
                    .map { String(decoding: $0, as: UTF8.self) }
                guard parts.count == 5, let ends = Self.ranges(in: parts[0]).first, let count = UInt32(parts[1]) else {
                    return nil
                }
                let isSkipped = parts[2] == "skipped"
                return OpenRange(
                    times: ends.lowerBound...ends.upperBound,
                    count: Int(count),
                    reason: isSkipped ? .missed : .init(rawValue: parts[2]) ?? .failed,
                    isSkipped: isSkipped,
                    schedule: parts[3].isEmpty ? nil : parts[3],
                    error: parts[4].isEmpty ? nil : parts[4]
                )
            }
        }
        set {
            self[index] = newValue.map { range in
                let reason = range.isSkipped ? "skipped" : range.reason.rawValue
                return "\(range.times.lowerBound),\(range.times.upperBound);\(range.count);\(reason);"
                    + "\(range.schedule ?? "");\(Self.withoutBars(range.error ?? ""))"
            }.joined(separator: "|")
        }
    }

    private static func withoutBars(_ text: String) -> String {
        String(String.UnicodeScalarView(text.unicodeScalars.map { $0 == "|" ? "¦" : $0 }))
    }

    subscript(owner range: Range<Int>) -> OwnerID? {
        get { OwnerID(line: range.map { self[$0] ?? "" }.joined(separator: "\t")) }
        set { for (index, field) in zip(range, RecordFields(newValue?.line ?? "").fields) { self[index] = field } }
    }
}

extension JobRecord {
    /// Reads a record.
    init(_ stored: StoredJob) { self.init(content: stored.content) }

    /// The field from which on the record of an unscheduled job has its former content.
    private static let firstFieldBeforeRetirement = 64

    /// Reads the content of a record.
    init(content: String) {
        let fields = RecordFields(content)
        self.beforeRetirement = fields[from: Self.firstFieldBeforeRetirement]
        self.next = fields[number: 0]
        self.due = fields[number: 1]
        self.lastSuccess = fields[seconds: 2]
        self.latest = fields[number: 3]
        self.gaps = fields[ranges: 30] + RecordFields.ranges(in: "\(fields[4] ?? ""),\(fields[5] ?? "")")
        self.run = fields[number: 6].map { time in
            Run(
                time: time,
                earlierAttempts: Int(fields[number: 7] ?? 0),
                owner: fields[owner: 13..<19],
                token: fields[token: 8],
                started: fields[seconds: 9],
                heartbeat: fields[seconds: 19],
                ended: fields[seconds: 10],
                outcome: fields[outcome: 11],
                error: fields[12],
                retryAt: fields[seconds: 20]
            )
        }
        self.schedule = fields[21]
        self.atMost = fields[seconds: 22]
        self.trustsStoreClock = fields[23] != nil
        self.window = fields[number: 31] ?? self.window
        self.makesUp = fields[32] != nil
        self.times = TimeAccount(fields)
        if fields[31] == nil {
            // Holdfast 0.4 keeps only the last time that has failed.
            let failed =
                self.run?.completion == .failed ? self.run : fields[number: 24].map { Run(time: $0, outcome: .failed) }
            if let failed { self.times.end(failed, of: nil) }
        }
        self.request = fields[token: 25].map { id in
            Request(
                id: id,
                openUntil: fields[seconds: 26],
                time: fields[number: 27],
                outcome: fields[outcome: 28],
                error: fields[29]
            )
        }
    }

    /// The stored form.
    var content: String {
        var fields = RecordFields()
        fields[number: 0] = self.next
        fields[number: 1] = self.due
        fields[seconds: 2] = self.lastSuccess
        fields[number: 3] = self.latest
        fields[number: 4] = self.gaps.last?.lowerBound
        fields[number: 5] = self.gaps.last?.upperBound
        fields[number: 6] = self.run?.time
        fields[number: 7] = self.run.map { Int64($0.earlierAttempts) }
        fields[token: 8] = self.run?.token
        fields[seconds: 9] = self.run?.started
        fields[seconds: 10] = self.run?.ended
        fields[outcome: 11] = self.run?.outcome
        fields[12] = self.run?.error
        fields[owner: 13..<19] = self.run?.owner
        fields[seconds: 19] = self.run?.heartbeat
        fields[seconds: 20] = self.run?.retryAt
        fields[21] = self.schedule
        fields[seconds: 22] = self.atMost
        fields[23] = self.trustsStoreClock ? "1" : nil
        fields[number: 24] = self.times.lastFailed
        fields[token: 25] = self.request?.id
        fields[seconds: 26] = self.request?.openUntil
        fields[number: 27] = self.request?.time
        fields[outcome: 28] = self.request?.outcome
        fields[29] = self.request?.error
        fields[ranges: 30] = self.gaps.dropLast()
        fields[number: 31] = self.window
        fields[32] = self.makesUp ? "1" : nil
        self.times.write(to: &fields)
        fields[from: Self.firstFieldBeforeRetirement] = self.beforeRetirement
        return fields.content
    }
}

/// Fields 33 to 36 list single times, and the ranges follow only where they say more. A process of 0.7 writes the same
/// fields, and would keep rewriting a record with others.
extension TimeAccount {
    fileprivate init(_ fields: RecordFields) {
        let hasRanges = fields[number: 38] != nil
        let listed = fields[openTimes: 33].map {
            OpenRange(times: $0.time...$0.time, reason: $0.reason, error: $0.error)
        }
        self.init(
            open: hasRanges ? fields[openRanges: 37] : listed,
            forgotten: Int(max(0, fields[number: hasRanges ? 38 : 34] ?? 0)),
            accounted: fields[ranges: hasRanges ? 39 : 35].first,
            excused: fields[ranges: 36],
            madeUp: fields[ranges: 40]
        )
    }

    fileprivate func write(to fields: inout RecordFields) {
        let listed = self.open.listed()
        // A reader of the list alone must not take the other open times for successes.
        let firstKnown = self.open.compactMap { range -> Int64? in
            let first = listed.first { range.times.contains($0.time) }?.time ?? range.times.upperBound + 1
            return first > range.times.lowerBound ? first : nil
        }.max()
        fields[openTimes: 33] = listed
        fields[number: 34] = Int64(self.open.total - listed.count + self.forgotten)
        fields[ranges: 35] = self.accounted.map { [$0.clamped(to: (firstKnown ?? .min)..<Int64.max)] } ?? []
        fields[ranges: 36] = self.excused
        guard TimeAccount(fields) != self else { return }
        fields[openRanges: 37] = self.open
        fields[number: 38] = Int64(self.forgotten)
        fields[ranges: 39] = self.accounted.map { [$0] } ?? []
        fields[ranges: 40] = self.madeUp
    }
}

extension JobNotes {
    /// Reads a record; `nil` if it is not that of notes.
    init?(_ stored: StoredJob) {
        let fields = RecordFields(stored.content)
        guard fields[7] == "paused" || fields[7] == "resumed", let since = fields[seconds: 8] else { return nil }
        self.endedPauses = fields[ranges: 11]
        if fields[7] == "paused" {
            self.pause = JobPause(since: since, actor: fields[9] ?? "", reason: fields[10])
        } else if self.endedPauses.isEmpty, since > 0 {
            // A resume by Holdfast 0.4 does not say when the pause began.
            self.endedPauses = [0..<Int64(since) + 1]
        }
        self.cancellation = fields[number: 12].map {
            Cancellation(time: $0, request: fields[token: 13], actor: fields[14] ?? "")
        }
        if let name = fields[15].flatMap({ try? Resource($0) }), let schedule = fields[16],
            let first = fields[number: 17]
        {
            self.announcement = Announcement(
                name: name,
                schedule: schedule,
                first: first,
                until: fields[number: 18] ?? 0
            )
        }
    }

    /// The stored form.
    var content: String {
        var fields = RecordFields()
        fields[7] = self.pause == nil ? "resumed" : "paused"
        fields[seconds: 8] = self.pause?.since ?? self.endedPauses.last.map { Double($0.upperBound - 1) } ?? 0
        fields[9] = self.pause.map { RecordFields.shortened($0.actor) }
        fields[10] = self.pause?.reason.map(RecordFields.shortened)
        fields[ranges: 11] = self.endedPauses
        fields[number: 12] = self.cancellation?.time
        fields[token: 13] = self.cancellation?.request
        fields[14] = self.cancellation.map { RecordFields.shortened($0.actor) }
        fields[15] = self.announcement?.name.name
        fields[16] = self.announcement?.schedule
        fields[number: 17] = self.announcement?.first
        fields[number: 18] = self.announcement?.until
        return fields.content
    }
}
