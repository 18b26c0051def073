// SPDX-License-Identifier: Apache-2.0

import Foundation
import HoldfastCache

@testable import Holdfast

extension Fuzzer {
    /// The next time of a cron line is later, is the same from any time before it, and is the first that matches.
    ///
    /// The input is the time zone (1 byte), the time (4) and the line. The C library says what the local time is.
    static let cron = Fuzzer(
        name: "cron",
        words: ["@hourly", "@yearly", "sun", "sat", "dec", "*/", "29 2"],
        seeds: {
            let lines = ["*/15 * * * *", "30 2 * * *", "0,45 0-3/2 1,15 jan-nov fri-sun", "5/20 0 29 2 ?", "@daily"]
            return zones.enumerated().flatMap { index, zone in
                lines.map { line in
                    var bytes = [UInt8(index)]
                    bytes.append(zone.change - 1800, width: 4)
                    return bytes + line.utf8
                }
            }
        },
        check: { input in
            var reader = ByteReader(input[...])
            guard let index = reader.number(1), let time = reader.number(4).map({ Int64($0) }),
                let expression = try? CronExpression(reader.rest.text)
            else { return }
            let (zone, line) = (try rules.get()[Int(index) % zones.count], reader.rest.text)
            let context = "'\(line)' in \(zone.name) after \(time)"
            guard let next = expression.next(after: time, in: zone) else { fatalError("\(context) never comes") }
            require(next > time, "\(context) is \(next)")
            let between = [time + 60, (time + next) / 2, next - 3600, next - 60, next - 1].filter {
                (time..<next).contains($0)
            }
            for start in between {
                require(
                    expression.next(after: start, in: zone) == next,
                    "\(context) is \(next), but not after \(start)"
                )
            }
            setenv("TZ", zone.name, 1)
            tzset()
            require(matches(line, at: next) != false, "\(context) is \(next), which does not match")
            for minute in between.map({ $0 - $0 % 60 }) where minute > time {
                require(matches(line, at: minute) != true, "\(context) is \(next), but \(minute) matches")
            }
        }
    )
}

/// Time zones, each with a change of its clocks: forward, back, by 30 minutes, at midnight, and by a whole day.
private let zones: [(name: String, change: UInt64)] = [
    ("UTC", 1_709_164_800), ("Europe/Berlin", 1_743_296_400), ("America/New_York", 1_762_063_200),
    ("Australia/Lord_Howe", 1_759_591_800), ("America/Sao_Paulo", 1_541_300_400), ("America/St_Johns", 1_289_097_060),
    ("Pacific/Apia", 1_325_239_200),
]
private let rules = Result { try zones.map { try TimeZoneRules(name: $0.name) } }

private func local(_ time: Int64) -> tm {
    var (time, parts) = (time_t(time), tm())
    localtime_r(&time, &parts)
    return parts
}

/// Whether a valid line names a time; `nil` for a name such as `@daily`, and on the day after a change of the clocks.
private func matches(_ line: String, at time: Int64) -> Bool? {
    let (fields, now) = (line.lowercased().split(whereSeparator: \.isWhitespace), local(time))
    guard fields.count == 5, now.tm_gmtoff == local(time - 86_400).tm_gmtoff else { return nil }
    let isDay = allows(fields[2], value: now.tm_mday, in: 1...31)
    let isWeekday = (now.tm_wday == 0 ? [0, 7] : [now.tm_wday]).contains { allows(fields[4], value: $0, in: 0...7) }
    let needsBoth = [fields[2], fields[4]].contains { $0.hasPrefix("*") || $0 == "?" }
    return now.tm_sec == 0 && allows(fields[0], value: now.tm_min, in: 0...59)
        && allows(fields[1], value: now.tm_hour, in: 0...23) && allows(fields[3], value: now.tm_mon + 1, in: 1...12)
        && (needsBoth ? isDay && isWeekday : isDay || isWeekday)
}

private let names = ["sun mon tue wed thu fri sat", "- jan feb mar apr may jun jul aug sep oct nov dec"]
    .map { $0.split(separator: " ") }

private func allows(_ field: Substring, value: Int32, in range: ClosedRange<Int>) -> Bool {
    field.split(separator: ",").contains { part in
        let halves = part.split(separator: "/")
        let bounds = halves[0].split(separator: "-", maxSplits: 1).compactMap { word in
            Int(word) ?? names.lazy.compactMap { $0.firstIndex(of: word) }.first
        }
        let first = bounds.first ?? range.lowerBound
        var last = bounds.count == 2 ? bounds[1] : bounds.isEmpty || halves.count == 2 ? range.upperBound : first
        // As in `fri-sun`.
        if last < first { last = range.upperBound }
        let step = halves.count == 2 ? Int(halves[1]) ?? 1 : 1
        return (first...last).contains(Int(value)) && (Int(value) - first).isMultiple(of: step)
    }
}
