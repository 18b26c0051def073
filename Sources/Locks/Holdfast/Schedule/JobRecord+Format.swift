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

    subscript(owner range: Range<Int>) -> OwnerID? {
        get { OwnerID(line: range.map { self[$0] ?? "" }.joined(separator: "\t")) }
        set { for (index, field) in zip(range, RecordFields(newValue?.line ?? "").fields) { self[index] = field } }
    }
}

extension JobRecord {
    /// Reads a record.
    init(_ stored: StoredJob) {
        let fields = RecordFields(stored.content)
        self.next = fields[number: 0]
        self.due = fields[number: 1]
        self.lastSuccess = fields[seconds: 2]
        self.latest = fields[number: 3]
        let bounds = "\(fields[30] ?? "") \(fields[4] ?? ""),\(fields[5] ?? "")".split(separator: " ")
        self.gaps = bounds.compactMap { text in
            let ends = text.split(separator: ",").compactMap { Int64($0) }.filter { $0.magnitude < 1 << 50 }
            return ends.count == 2 && ends[0] <= ends[1] ? ends[0]..<ends[1] : nil
        }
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
        self.failedTime = self.run?.completion == .failed ? self.run?.time : fields[number: 24]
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
        fields[number: 24] = self.failedTime
        fields[token: 25] = self.request?.id
        fields[seconds: 26] = self.request?.openUntil
        fields[number: 27] = self.request?.time
        fields[outcome: 28] = self.request?.outcome
        fields[29] = self.request?.error
        fields[30] = self.gaps.dropLast().map { "\($0.lowerBound),\($0.upperBound)" }.joined(separator: " ")
        return fields.content
    }
}

// The first fields stay empty, so that 0.3, which lists this record as a job, finds nothing overdue in it.
extension JobPause {
    /// Reads a record; `nil` if it is not that of a pause.
    init?(_ stored: StoredJob) {
        let fields = RecordFields(stored.content)
        guard fields[7] == "paused" || fields[7] == "resumed", let since = fields[seconds: 8] else { return nil }
        self.init(isPaused: fields[7] == "paused", since: since, actor: fields[9] ?? "", reason: fields[10])
    }

    /// The stored form.
    var content: String {
        var fields = RecordFields()
        fields[7] = self.isPaused ? "paused" : "resumed"
        fields[seconds: 8] = self.since
        fields[9] = RecordFields.shortened(self.actor)
        fields[10] = self.reason.map(RecordFields.shortened)
        return fields.content
    }
}
