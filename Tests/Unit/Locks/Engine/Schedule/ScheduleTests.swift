// SPDX-License-Identifier: Apache-2.0

import HoldfastCore
import HoldfastSystem
import Testing

@testable import Holdfast

/// Expected times were computed with Python's `croniter` and `zoneinfo`; times are in seconds since 1970.
@Suite("Times of a schedule")
struct ScheduleTests {
    struct Case: Sendable {
        let line: String
        let after: Int64
        let next: Int64

        init(_ line: String, after: Int64, next: Int64) { (self.line, self.after, self.next) = (line, after, next) }
    }

    static let cases = [
        Case("* * * * *", after: 1_867_208_900, next: 1_867_208_940),
        Case("* * * * *", after: 1_768_570_499, next: 1_768_570_500),
        Case("*/15 * * * *", after: 1_899_121_929, next: 1_899_122_400),
        Case("*/15 * * * *", after: 1_796_243_643, next: 1_796_244_300),
        Case("0 3 * * *", after: 1_885_340_413, next: 1_885_345_200),
        Case("0 3 * * *", after: 1_898_615_010, next: 1_898_650_800),
        Case("30 4 1,15 * 5", after: 1_875_028_425, next: 1_875_587_400),
        Case("30 4 1,15 * 5", after: 1_842_281_490, next: 1_842_323_400),
        Case("0 0 * * 0", after: 1_707_786_030, next: 1_708_214_400),
        Case("0 0 * * 0", after: 1_824_989_629, next: 1_825_545_600),
        Case("0 0 * * 7", after: 1_766_854_563, next: 1_766_880_000),
        Case("0 0 * * 7", after: 1_874_207_781, next: 1_874_534_400),
        Case("5 4 * * sun", after: 1_713_919_251, next: 1_714_277_100),
        Case("5 4 * * sun", after: 1_742_104_456, next: 1_742_702_700),
        Case("0 22 * * 1-5", after: 1_730_388_495, next: 1_730_412_000),
        Case("0 22 * * 1-5", after: 1_799_802_519, next: 1_799_877_600),
        Case("23 0-20/2 * * *", after: 1_825_914_762, next: 1_825_921_380),
        Case("23 0-20/2 * * *", after: 1_766_188_890, next: 1_766_190_180),
        Case("0 0 29 2 *", after: 1_802_208_924, next: 1_835_395_200),
        Case("0 0 29 2 *", after: 1_845_964_694, next: 1_961_625_600),
        Case("0 12 31 * *", after: 1_727_373_544, next: 1_730_376_000),
        Case("0 12 31 * *", after: 1_854_066_164, next: 1_856_606_400),
        Case("10 10 10 10 *", after: 1_766_929_205, next: 1_791_627_000),
        Case("10 10 10 10 *", after: 1_703_520_313, next: 1_728_555_000),
        Case("0 0 1 jan,JUL *", after: 1_896_275_634, next: 1_909_094_400),
        Case("0 0 1 jan,JUL *", after: 1_758_177_962, next: 1_767_225_600),
        Case("7/20 9 * * mon-fri", after: 1_809_562_214, next: 1_809_594_420),
        Case("7/20 9 * * mon-fri", after: 1_775_022_977, next: 1_775_034_420),
        Case("0 0 13 * fri", after: 1_748_875_563, next: 1_749_168_000),
        Case("0 0 13 * fri", after: 1_804_538_783, next: 1_804_809_600),
        Case("59 23 31 12 *", after: 1_742_843_429, next: 1_767_225_540),
        Case("59 23 31 12 *", after: 1_719_309_028, next: 1_735_689_540),
        Case("0 */6 * * *", after: 1_737_250_094, next: 1_737_266_400),
        Case("0 */6 * * *", after: 1_865_873_297, next: 1_865_894_400),
        Case("0 0 1 */3 *", after: 1_865_746_148, next: 1_869_696_000),
        Case("0 0 1 */3 *", after: 1_819_409_671, next: 1_822_348_800),
        Case("15 10 * * 6-7", after: 1_734_010_566, next: 1_734_171_300),
        Case("15 10 * * 6-7", after: 1_735_498_135, next: 1_735_985_700),
    ]

    @Test("A line of a crontab names the same times as in cron", arguments: Self.cases)
    func cron(_ example: Case) throws {
        #expect(try Schedule.cron(example.line).next(after: example.after) == example.next)
    }

    @Test(arguments: [
        ("*/60 * * * *", "@hourly"), ("0 */24 * * *", "@daily"), ("*/45 * * * *", "0,45 * * * *"),
        ("0 0 1 */12 *", "@yearly"),
    ])
    func `a step within its field keeps its meaning`(line: String, plain: String) throws {
        let schedules = try [line, plain].map { try Schedule.cron($0) }
        let times = schedules.map { Array(sequence(first: Int64(0), next: $0.next(after:)).prefix(5)) }
        #expect(times[0] == times[1])
    }

    @Test(
        "A line that cannot be read is refused with what is wrong",
        arguments: [
            ("0 3 * *", "it has 4 fields instead of 5"), ("0 0 3 * * *", "seconds are not supported"),
            ("60 3 * * *", "the minute '60' is not a number from 0 to 59"),
            ("0 3 * * mo", "the weekday 'mo' is not a number from 0 to 7 or a name such as 'sun'"),
            ("0 5-3 * * *", "the hour '5-3' ends before it begins"), ("*/0 * * * *", "the step '0' of the minute"),
            ("0 0 31 2 *", "that day never comes"), ("@reboot", "'@reboot' is not a time"), ("", "it has 0 fields"),
            ("0 3, * * *", "the hour '' is not a number"), ("*/90 * * * *", "use .interval"),
            ("1,5/61 * * * *", "the step '61' of the minute"), ("0 0-23/48 * * *", "the step '48' of the hour"),
            ("0 0 */45 * *", "the step '45' of the day"), ("0 0 1 */18 *", "the step '18' of the month"),
            ("0 0 * * */14", "the step '14' of the weekday"),
        ]
    )
    func refused(_ line: String, _ problem: String) {
        let error = #expect(throws: LockError.self) { try Schedule.cron(line) }
        #expect(error?.code == .invalidArgument)
        #expect(error?.message.contains(problem) == true)
    }

    @Test("Spaces, tabs and capitals change nothing")
    func spelling() throws {
        #expect(try Schedule.cron(" 0\t3  * *  MON-Fri ") == Schedule.cron("0 3 * * 1-5"))
        #expect(try Schedule.cron("@Daily") == Schedule.cron("0 0 * * *"))
        #expect(try Schedule.cron("0 0 * * fri-sun") == Schedule.cron("0 0 * * 0,5,6"))
    }

    struct Offset: Sendable {
        let zone: String
        let time: Int64
        let offset: Int64

        init(_ zone: String, at time: Int64, _ offset: Int64) {
            (self.zone, self.time, self.offset) = (zone, time, offset)
        }
    }

    static let offsets = [
        Offset("Europe/Berlin", at: 1_000_000_000, 7_200),
        Offset("Europe/Berlin", at: 1_783_000_000, 7_200),
        Offset("Europe/Berlin", at: 1_800_000_000, 3_600),
        Offset("Europe/Berlin", at: 2_540_000_000, 7_200),
        Offset("Europe/Berlin", at: 2_555_000_000, 3_600),
        Offset("America/New_York", at: 0, -18_000),
        Offset("America/New_York", at: 1_000_000_000, -14_400),
        Offset("America/New_York", at: 1_783_000_000, -14_400),
        Offset("America/New_York", at: 1_800_000_000, -18_000),
        Offset("America/New_York", at: 2_540_000_000, -14_400),
        Offset("America/New_York", at: 2_555_000_000, -18_000),
        Offset("Australia/Lord_Howe", at: 0, 36_000),
        Offset("Australia/Lord_Howe", at: 1_000_000_000, 37_800),
        Offset("Australia/Lord_Howe", at: 1_783_000_000, 37_800),
        Offset("Australia/Lord_Howe", at: 1_800_000_000, 39_600),
        Offset("Australia/Lord_Howe", at: 2_540_000_000, 37_800),
        Offset("Australia/Lord_Howe", at: 2_555_000_000, 39_600),
        Offset("America/Santiago", at: 0, -10_800),
        Offset("America/Santiago", at: 1_000_000_000, -14_400),
        Offset("America/Santiago", at: 1_783_000_000, -14_400),
        Offset("America/Santiago", at: 1_800_000_000, -10_800),
        Offset("America/Santiago", at: 2_540_000_000, -14_400),
        Offset("America/Santiago", at: 2_555_000_000, -10_800),
        Offset("Asia/Kathmandu", at: 0, 19_800),
        Offset("Asia/Kathmandu", at: 1_000_000_000, 20_700),
        Offset("Asia/Kathmandu", at: 1_783_000_000, 20_700),
        Offset("Asia/Kathmandu", at: 1_800_000_000, 20_700),
        Offset("Asia/Kathmandu", at: 2_540_000_000, 20_700),
        Offset("Asia/Kathmandu", at: 2_555_000_000, 20_700),
        Offset("Europe/Dublin", at: 0, 3_600),
        Offset("Europe/Dublin", at: 1_000_000_000, 3_600),
        Offset("Europe/Dublin", at: 1_783_000_000, 3_600),
        Offset("Europe/Dublin", at: 1_800_000_000, 0),
        Offset("Europe/Dublin", at: 2_540_000_000, 3_600),
        Offset("Europe/Dublin", at: 2_555_000_000, 0),
        Offset("America/Nuuk", at: 0, -10_800),
        Offset("America/Nuuk", at: 1_000_000_000, -7_200),
        Offset("America/Nuuk", at: 1_783_000_000, -3_600),
        Offset("America/Nuuk", at: 1_800_000_000, -7_200),
        Offset("America/Nuuk", at: 2_540_000_000, -3_600),
        Offset("America/Nuuk", at: 2_555_000_000, -7_200),
    ]

    @Test("Clocks differ from UTC as the time zone database says, also in far years", arguments: Self.offsets)
    func offset(_ example: Offset) throws {
        #expect(try TimeZoneRules(name: example.zone).offset(at: example.time) == example.offset)
    }

    @Test(
        "A time zone is found by its name only",
        arguments: ["Europe/Atlantis", "../../etc/passwd", "", "/etc/localtime"]
    )
    func unknownZone(_ name: String) {
        let error = #expect(throws: LockError.self) { try Schedule.cron("0 3 * * *", in: name) }
        #expect(error?.code == .invalidArgument)
        #expect(error?.message.contains("'\(name)'") == true)
    }

    @Test("A damaged file of the time zone database is refused, and never read beyond its end")
    func damagedZone() throws {
        let header = Array("TZif2".utf8) + Array(repeating: 0, count: 15)
        #expect(TimeZoneRules(name: "x", file: []) == nil)
        #expect(TimeZoneRules(name: "x", file: header) == nil)
        for byte in UInt8(0)...255 {
            _ = TimeZoneRules(name: "x", file: header + Array(repeating: byte, count: 200))
        }
    }

    @Test("When the clocks go forward, a time in the gap comes behind it; when they go back, a time comes once")
    func clockChanges() throws {
        let nightly = try Schedule.cron("30 2 * * *", in: "Europe/Berlin")
        // 28 March 2027, 01:59 CET: 02:30 does not exist, and becomes 03:30 CEST.
        #expect(nightly.next(after: 1_806_195_540) == 1_806_197_400)
        // 31 October 2027: 02:30 CEST, and an hour later again, as CET.
        #expect(nightly.next(after: 1_824_890_400) == 1_824_942_600)
        #expect(nightly.next(after: 1_824_942_600) == 1_825_032_600)
        // What runs every half hour goes on doing so.
        let often = try Schedule.cron("*/30 * * * *", in: "Europe/Berlin")
        var time: Int64 = 1_824_938_000
        for _ in 0..<10 {
            let next = try #require(often.next(after: time))
            #expect(next == (time / 1800 + 1) * 1800)
            time = next
        }
    }

    @Test("When the clocks go back over midnight, the times of both days come in order")
    func backOverMidnight() throws {
        // 7 November 2010: 00:01 became 23:01.
        let often = try Schedule.cron("*/30 * * * *", in: "America/St_Johns")
        #expect(often.next(after: 1_289_095_260) == 1_289_097_000)
        #expect(often.next(after: 1_289_097_000) == 1_289_098_800)
    }

    @Test("An interval is counted from 1970, so that all hosts agree")
    func interval() throws {
        let schedule = try Schedule.interval(.seconds(300))
        #expect(schedule.next(after: 1_800_000_001) == 1_800_000_300)
        #expect(schedule.next(after: 1_800_000_300) == 1_800_000_600)
        #expect(schedule.last(after: 1_800_000_000, through: 1_800_001_000) == 1_800_000_900)
        #expect(schedule.last(after: 1_800_000_900, through: 1_800_001_000) == nil)
        #expect(throws: LockError.self) { try Schedule.interval(.milliseconds(500)) }
        #expect(throws: LockError.self) { try Schedule.interval(.seconds(-5)) }
    }

    @Test("Days and dates are turned into each other, leap years included")
    func days() {
        #expect(CalendarDay(number: 0).weekday == 4)
        for number in stride(from: Int64(-200_000), through: 200_000, by: 37) {
            let day = CalendarDay(number: number)
            #expect(CalendarDay(year: day.year, month: day.month, day: day.day) == day)
        }
        #expect(
            CalendarDay(year: 2028, month: 2, day: 29).number + 1 == CalendarDay(year: 2028, month: 3, day: 1).number
        )
        #expect(
            CalendarDay(year: 2100, month: 2, day: 28).number + 1 == CalendarDay(year: 2100, month: 3, day: 1).number
        )
    }
}
