// SPDX-License-Identifier: Apache-2.0

import HoldfastSystem
import Testing

@Suite
struct DurationTextTests {
    @Test(arguments: [
        ("0", Duration.zero), ("0s", .zero), ("1.5s", .milliseconds(1500)), ("500ms", .milliseconds(500)),
        ("2m", .seconds(120)), ("1h", .seconds(3600)), ("1m30s", .seconds(90)), ("1d", .seconds(86_400)),
        (".5s", .milliseconds(500)), ("5.s", .seconds(5)), ("250us", .microseconds(250)), ("7ns", .nanoseconds(7)),
    ])
    func `durations are read with their units`(text: String, duration: Duration) throws {
        #expect(try DurationText.parse(text) == duration)
    }

    @Test(arguments: [
        "", ".", "-5", "5 ", "1.2.3", "9999999999", "s", "-1s", "1x", "1 s", "1.2.3s", ".s", "1e3s",
        "99999999999999999999s", "300000000h", "1s5", "٣s",
    ])
    func `an invalid duration is rejected with a message`(text: String) {
        #expect(throws: DurationText.Problem.self) { try DurationText.parse(text) }
    }

    @Test
    func `the message for a last number without a unit contains the correct form`() {
        let problem = #expect(throws: DurationText.Problem.self) { try DurationText.parse("1m30") }
        #expect(problem?.description == "the duration '1m30' has no unit; write 1m30s or 1m30ms")
    }

    @Test(arguments: [
        (Duration.milliseconds(0), "0ms"), (.milliseconds(350), "350ms"), (.milliseconds(1250), "1.2s"),
        (.seconds(12), "12s"), (.seconds(185), "3m05s"), (.seconds(7800), "2h10m"), (.seconds(97 * 3600), "4d1h"),
        (.milliseconds(-350), "-350ms"),
    ])
    func `durations are formatted in a few characters`(duration: Duration, text: String) {
        #expect(DurationText.short(duration) == text)
    }

    @Test(arguments: [
        ("2", Duration.seconds(2)), ("0", .zero), ("1.5", .milliseconds(1500)), (".5", .milliseconds(500)),
        ("5.", .seconds(5)), ("1m30s", .seconds(90)), ("500ms", .milliseconds(500)), ("1d", .seconds(86_400)),
    ])
    func `flags and URLs accept the same spellings`(text: String, duration: Duration) throws {
        #expect(try DurationText.parse(text) == duration)
        #expect(URLText.duration(text) == duration)
    }

    @Test(arguments: [("1.9ms", 1), ("0.0009", 0), ("1500us", 1), ("1.001", 1000), ("24h", 86_400_000)])
    func `a URL has whole milliseconds`(text: String, milliseconds: Int) {
        #expect(URLText.duration(text) == .milliseconds(milliseconds))
    }

    @Test(arguments: ["", "s", "-1", "1x", "1s5", "1e3", "86401", "24h1ms", "2d", "99999999999999999999999"])
    func `a URL refuses what is no duration, or longer than a day`(text: String) {
        #expect(URLText.duration(text) == nil)
    }

    @Test
    func `dates are told from numbers of seconds`() {
        #expect(["2027", "202612", "20270131", "1830000000"].allSatisfy(DurationText.looksLikeDate))
        #expect(!["20", "3600", "86400", "31536000", "2027s", "20.5"].contains(where: DurationText.looksLikeDate))
    }
}
