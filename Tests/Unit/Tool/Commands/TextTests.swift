// SPDX-License-Identifier: Apache-2.0

import CommandTestSupport
import HoldfastCommands
import HoldfastCore
import HoldfastSupport
import HoldfastTestSupport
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
        "", "5", "s", "-1s", "1x", "1 s", "1.2.3s", ".s", "1e3s", "99999999999999999999s", "300000000h", "1s5", "٣s",
    ])
    func `an invalid duration is rejected with a message`(text: String) {
        #expect(throws: DurationText.Problem.self) { try DurationText.parse(text) }
    }

    @Test
    func `the message for a number without a unit contains the correct form`() {
        let problem = #expect(throws: DurationText.Problem.self) { try DurationText.parse("30") }
        #expect(problem?.description == "the duration '30' has no unit; write 30s or 30ms")
    }

    @Test(arguments: [
        (Duration.milliseconds(0), "0ms"), (.milliseconds(350), "350ms"), (.milliseconds(1250), "1.2s"),
        (.seconds(12), "12s"), (.seconds(185), "3m05s"), (.seconds(7800), "2h10m"), (.seconds(97 * 3600), "4d1h"),
        (.milliseconds(-350), "-350ms"),
    ])
    func `durations are formatted in a few characters`(duration: Duration, text: String) {
        #expect(DurationText.short(duration) == text)
    }
}

@Suite
struct TerminalTextTests {
    @Test(arguments: [
        ("plain", "plain"), ("é 漢字", "é 漢字"), ("a\u{1B}[31mb", "a\\u{1B}[31mb"), ("a\nb", "a\\u{A}b"),
        ("x\u{9B}y", "x\\u{9B}y"), ("\u{202E}gnp.exe", "\\u{202E}gnp.exe"), ("a\u{200B}b", "a\\u{200B}b"),
        ("\u{7F}", "\\u{7F}"),
    ])
    func `characters that move the cursor or hide text are escaped`(text: String, shown: String) {
        #expect(TerminalText.escaped(text) == shown)
    }

    @Test(arguments: [
        "\u{645}\u{6CC}\u{200C}\u{62E}\u{648}\u{627}\u{647}\u{645}", "\u{915}\u{94D}\u{200D}\u{937}", "👩\u{200D}💻",
    ])
    func `joiners within scripts and emoji are not escaped`(text: String) {
        #expect(TerminalText.escaped(text) == text)
    }

    @Test(arguments: [
        "a\u{200D}b", "\u{200C}\u{62E}", "\u{62E}\u{200C}", "a\u{AD}b", "x\u{E000}", "\u{202E}gnp", "日本", "\\u{}",
    ])
    func `escaped text can be read back, and two names never look the same`(text: String) {
        let shown = TerminalText.escaped(text)
        #expect(!shown.unicodeScalars.contains(where: TerminalText.isUnsafe))
        #expect(TerminalText.unescaped(shown) == text)
    }

    @Test
    func `a name in a suggested command is quoted for the shell`() {
        #expect(ShellText.quoted("it's $HOME") == #"'it'\''s $HOME'"#)
    }

    @Test
    func `JSON output has no control characters, not even those that JSON allows`() {
        let value = JSONValue.object(["a\u{1B}": .string("\u{9B}31m\u{202E}\"\\\n")])
        #expect(value.text == #"{"a\u001b":"\u009b31m\u202e\"\\\n"}"#)
    }

    @Test(arguments: [
        (JSONValue.decimal(1.005, places: 2), "1.00"), (.decimal(-0.04, places: 1), "0.0"),
        (.decimal(12, places: 0), "12"),
        (.decimal(.nan, places: 1), "null"), (.decimal(0.05, places: 3), "0.050"), (.decimal(-1.26, places: 1), "-1.3"),
    ])
    func `decimals have a fixed number of places`(value: JSONValue, text: String) {
        #expect(value.text == text)
    }
}

@Suite
struct TextTableTests {
    @Test
    func `columns are aligned by their visible width, and cells are escaped`() {
        var table = TextTable([("NAME", .left), ("N", .right), ("LAST", .left)])
        table.append(["漢字", "1", "x"])
        table.append(["a\u{1B}b", "100", ""])
        #expect(
            table.lines(style: .plain) == [
                "NAME        N  LAST",
                "漢字        1  x",
                "a\\u{1B}b  100  ",
            ]
        )
    }

    @Test
    func `escape sequences are used only if the style allows them`() {
        #expect(TerminalStyle.plain.bold("x") == "x")
        #expect(TerminalStyle.plain.redraw(lines: 3) == "")
        #expect(TerminalStyle(isStyled: true).red("x") == "\u{1B}[31mx\u{1B}[0m")
    }
}

@Suite
struct UptimeTests {
    @Test(arguments: [
        ("5000.00 9000.10\n", "5030.000"), ("5000.04 1.0\n", "5030.000"), ("12.50 3.0\n", "42.500"), ("", "5030.000"),
        ("x", "5030.000"),
    ])
    func `the end of a lease is given on the clock of /proc/uptime, also in a container`(file: String, text: String) {
        #expect(Uptime.text(of: 5_030_000_000_000, now: 5_000_000_000_000, file: file) == text)
    }
}
