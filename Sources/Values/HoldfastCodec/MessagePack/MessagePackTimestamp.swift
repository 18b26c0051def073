// SPDX-License-Identifier: Apache-2.0

import HoldfastSystem

/// The content of MessagePack's timestamp extension.
struct MessagePackTimestamp: Equatable {
    /// Seconds since 1970.
    let seconds: Int64
    /// 0 to 999,999,999.
    let nanoseconds: UInt32

    /// Seconds from 1970 to 2001, where `Date` counts from.
    private static let reference: Int64 = 978_307_200

    /// The years 1 to 9999, in seconds since 1970.
    static let calendar = -62_135_596_800.0..<253_402_300_800.0

    init(seconds: Int64, nanoseconds: UInt32) {
        self.seconds = seconds
        self.nanoseconds = nanoseconds
    }

    /// Converts a date, which keeps its value unless it is closer to the year 2001 than some weeks.
    ///
    /// - Parameters:
    ///   - date: The date; `nil` is returned if it is infinite or too far away.
    ///   - unit: The nanoseconds to a multiple of which it is rounded.
    init?(_ date: Date, unit: Double = 1) {
        let whole = date.timeIntervalSinceReferenceDate.rounded(.down)
        let rest = ((date.timeIntervalSinceReferenceDate - whole) * 1e9 / unit).rounded() * unit
        guard let seconds = Int64(exactly: whole) else { return nil }
        let carry: Int64 = rest >= 1e9 ? 1 : 0
        let (sum, overflow) = seconds.addingReportingOverflow(Self.reference + carry)
        guard !overflow else { return nil }
        self.init(seconds: sum, nanoseconds: carry == 1 ? 0 : UInt32(rest))
    }

    /// Converts a date with as few digits as keep it the same, so that whole microseconds stay whole for other readers.
    init?(exactly date: Date) {
        for unit in [1e6, 1e3, 1] {
            if let timestamp = Self(date, unit: unit), timestamp.date == date {
                self = timestamp
                return
            }
        }
        return nil
    }

    /// Whether the date has all digits of the timestamp.
    var fitsDate: Bool { Self(self.date) == self || Self(exactly: self.date) == self }

    /// The date.
    var date: Date {
        let (seconds, overflow) = self.seconds.subtractingReportingOverflow(Self.reference)
        let whole = overflow ? Double(self.seconds) - Double(Self.reference) : Double(seconds)
        return Date(timeIntervalSinceReferenceDate: whole + Double(self.nanoseconds) / 1e9)
    }
}
