// SPDX-License-Identifier: Apache-2.0

import CommandTestSupport
import HoldfastCommands
import HoldfastCore
import HoldfastSystem
import HoldfastTestSupport
import Testing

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
