// SPDX-License-Identifier: Apache-2.0

/// How work of `once` or a run of a schedule has ended, as the label of its completion record.
///
/// A completion record is a lock that nobody renews, named `NAME/done` or `NAME/TIME`.
package enum Completion: String, Sendable {
    case done
    case failed
}

extension Resource {
    /// Whether a completion record can have this name.
    package var isRecordName: Bool { self.lastPart?.elementsEqual("done".utf8) == true || self.endsInTime }

    /// Whether the completion record of a schedule can have this name.
    private var endsInTime: Bool { self.lastPart.map { Self.isTime($0) } ?? false }

    private var lastPart: Substring.UTF8View? {
        self.name.utf8.lastIndex(of: UInt8(ascii: "/")).map { self.name.utf8[$0...].dropFirst() }
    }

    /// Returns whether a text is a time of a schedule, such as `2026-12-18T03:00:00Z`.
    fileprivate static func isTime(_ text: some Sequence<UInt8>) -> Bool {
        text.elementsEqual("0000-00-00T00:00:00Z".utf8) { $1 == 0x30 ? (0x30...0x39).contains($0) : $0 == $1 }
    }
}

extension LockMode {
    /// The mode of a count-down: more permits than any latch counts, so that it never waits.
    package static var countDown: LockMode { .permit(of: 10_000) }
}

extension Holder {
    /// What this holder records, if its lock has the name of a completion record.
    ///
    /// Redis keeps the record `done` as a plain key, which looks like the lock of another library.
    package var completion: Completion? {
        guard let owner = self.owner else { return self.note == nil ? .done : nil }
        return owner.label.flatMap(Completion.init(rawValue:))
    }
}

extension OwnerID {
    /// The serial numbers of owners that stand by for an election.
    private static let standbySerials: Range<UInt64> = 1_000_000_000_000_000..<1_001_000_000_000_000
    /// Those of the parties of a barrier.
    private static let reportingSerials: Range<UInt64> = 1_001_000_000_000_000..<1_002_000_000_000_000

    /// Returns the serial number that marks an owner as a standby.
    package static func standby(serial: UInt64) -> UInt64 {
        Self.standbySerials.lowerBound + serial % UInt64(Self.standbySerials.count)
    }

    /// Whether the owner waits only to take over, so that its wait is no delay.
    package var isStandby: Bool { Self.standbySerials.contains(self.serial) }

    /// Returns the serial number that marks a party of a barrier which reports the end of its work.
    package static func reportingParty(serial: UInt64) -> UInt64 {
        Self.reportingSerials.lowerBound + serial % UInt64(Self.reportingSerials.count)
    }

    /// Whether the owner is a party of a barrier that reports the end of its work; those of Holdfast 0.7 do not.
    package var isReportingParty: Bool { Self.reportingSerials.contains(self.serial) }

    /// Whether the owner runs a scheduled job or waits to, so that its label is the time of the run.
    package var isOfSchedule: Bool { self.label.map { Resource.isTime($0.utf8) } ?? false }

    /// Returns whether the owner waits only to take over from a leader, or from a holder that runs the same job.
    fileprivate func standsBy(behind holder: Holder?) -> Bool {
        guard self.isOfSchedule else { return self.isStandby }
        return holder.map { $0.owner?.isOfSchedule == true } ?? true
    }
}

extension ResourceStatus {
    /// What the resource records; `nil` unless it is a completion record.
    package var completion: Completion? {
        self.resource.isRecordName ? self.holders.first?.completion : nil
    }
}

extension SurveyPage {
    /// The page without what blocks nobody: completion records, and standbys that hold no other lock.
    package var withoutRecordsAndStandbys: SurveyPage {
        var page = self
        page.resources = self.resources.compactMap { status in
            var status = status
            let holder = status.holders.first
            status.waiters.removeAll { $0.owner?.standsBy(behind: holder) == true && $0.holding.isEmpty }
            return status.isFree || status.completion != nil && status.waiters.isEmpty ? nil : status
        }
        return page
    }
}
