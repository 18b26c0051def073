// SPDX-License-Identifier: Apache-2.0

/// The time of day, which can jump; no lease and no timeout depends on it.
package enum WallClock {
    /// The time since 1970.
    package static var sinceEpoch: Duration {
        let now = Self.now
        return .seconds(now.tv_sec) + .nanoseconds(now.tv_nsec)
    }

    /// The time in microseconds since 1970.
    package static var microseconds: Int64 {
        let now = Self.now
        return Int64(now.tv_sec) * 1_000_000 + Int64(now.tv_nsec) / 1000
    }

    /// The time in milliseconds since 1970.
    package static var milliseconds: Int64 { Self.microseconds / 1000 }

    /// `14:03:07.250`, local time.
    package static var timeOfDay: String {
        var (now, fields) = (Self.now, tm())
        localtime_r(&now.tv_sec, &fields)
        return Self.time(of: fields, nanoseconds: now.tv_nsec)
    }

    /// `2026-01-31T14:03:07.250Z`, RFC 3339 in UTC.
    package static var timestamp: String {
        var (now, fields) = (Self.now, tm())
        gmtime_r(&now.tv_sec, &fields)
        let date = [
            Self.padded(fields.tm_year + 1900, to: 4), Self.padded(fields.tm_mon + 1), Self.padded(fields.tm_mday),
        ]
        return "\(date.joined(separator: "-"))T\(Self.time(of: fields, nanoseconds: now.tv_nsec))Z"
    }

    private static var now: timespec {
        var time = timespec()
        clock_gettime(CLOCK_REALTIME, &time)
        return time
    }

    private static func time(of fields: tm, nanoseconds: Int) -> String {
        let time = [fields.tm_hour, fields.tm_min, fields.tm_sec].map { Self.padded($0) }.joined(separator: ":")
        return "\(time).\(Self.padded(Int32(nanoseconds / 1_000_000), to: 3))"
    }

    private static func padded(_ number: Int32, to width: Int = 2) -> String {
        let digits = String(number)
        return String(repeating: "0", count: max(0, width - digits.count)) + digits
    }
}
