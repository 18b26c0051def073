// SPDX-License-Identifier: Apache-2.0

import HoldfastSystem
import Testing

@Suite("Escapes in JSON strings")
struct JSONEscaperTests {
    private static let sample = "\"\\/\n\t\r\u{1B}\u{7F}é\u{200B}\u{202E}\u{E0001}"

    @Test func `by default only what JSON requires is escaped`() {
        let expected = #""\"\\/\u000a\u0009\u000d\u001b"# + "\u{7F}é\u{200B}\u{202E}\u{E0001}\""
        #expect(JSONEscaper().quoted(Self.sample) == expected)
        #expect(JSONEscaper().quoted("") == #""""# && JSONEscaper().quoted("é\u{7F}") == "\"é\u{7F}\"")
    }

    @Test func `options choose short forms, the case of digits and more characters`() {
        let escaper = JSONEscaper(shortForms: ["\n"], isUppercase: true, alsoEscapes: TerminalText.isUnsafe)
        #expect(escaper.quoted(Self.sample) == #""\"\\/\n\u0009\u000D\u001B\u007Fé\u200B\u202E\uDB40\uDC01""#)
        #expect(escaper.quoted("\u{7F}") == #""\u007F""#)
    }

    @Test func `printed values are safe on a terminal`() {
        let start = #""\"\\/\n\t\u000d\u001b\u007fé"#
        #expect(JSONValue.string(Self.sample).text == start + "\u{200B}\\u202e\u{E0001}\"")
        #expect(JSONText(string: Self.sample).text == start + #"\u200b\u202e\udb40\udc01""#)
        #expect(JSONText(string: Self.sample).string == Self.sample)
    }
}
