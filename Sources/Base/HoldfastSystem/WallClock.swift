// SPDX-License-Identifier: Apache-2.0

/// The time of day for output; no decision depends on it.
package enum WallClock {
    /// The time in milliseconds since 1970.
    package static var milliseconds: Int64 {
        var time = timespec()
        clock_gettime(CLOCK_REALTIME, &time)
        return Int64(time.tv_sec) * 1000 + Int64(time.tv_nsec) / 1_000_000
    }

    /// `14:03:07.250`, local time.
    package static var timeOfDay: String {
        let (time, milliseconds) = Self.now(local: true)
        return
            "\(Self.digits(of: time.tm_hour, count: 2)):\(Self.digits(of: time.tm_min, count: 2)):\(Self.digits(of: time.tm_sec, count: 2))"
            + ".\(Self.digits(of: milliseconds, count: 3))"
    }

    /// `2026-01-31T14:03:07.250Z`, RFC 3339 in UTC.
    package static var timestamp: String {
        let (time, milliseconds) = Self.now(local: false)
        let date =
            "\(Self.digits(of: time.tm_year + 1900, count: 4))-\(Self.digits(of: time.tm_mon + 1, count: 2))-\(Self.digits(of: time.tm_mday, count: 2))"
        return
            "\(date)T\(Self.digits(of: time.tm_hour, count: 2)):\(Self.digits(of: time.tm_min, count: 2)):\(Self.digits(of: time.tm_sec, count: 2))"
            + ".\(Self.digits(of: milliseconds, count: 3))Z"
    }

    private static func now(local: Bool) -> (tm, Int32) {
        var instant = timespec()
        clock_gettime(CLOCK_REALTIME, &instant)
        var time = tm()
        if local { localtime_r(&instant.tv_sec, &time) } else { gmtime_r(&instant.tv_sec, &time) }
        return (time, Int32(instant.tv_nsec / 1_000_000))
    }

    private static func digits(of number: Int32, count: Int) -> String {
        let digits = String(number)
        return String(repeating: "0", count: max(0, count - digits.count)) + digits
    }
}
