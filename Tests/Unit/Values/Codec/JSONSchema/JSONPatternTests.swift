// SPDX-License-Identifier: Apache-2.0

import Testing

@testable import HoldfastCodec

/// Regular expressions of ECMA 262.
@Suite struct JSONPatternTests {
    private func isFound(_ pattern: String, in text: String) throws -> Bool? {
        let pattern = try JSONPattern(pattern)
        var steps = 100_000
        return Array(text.utf8).withUnsafeBytes { pattern.isFound(in: $0, steps: &steps) }
    }

    @Test(
        arguments: [
            ("", ["", "a"], []),
            ("b", ["abc"], ["ac", ""]),
            ("^a|b$", ["ax", "xb"], ["xa", "bx"]),
            ("^(ab|c)+?d*$", ["abcab", "cdd"], ["", "abd c"]),
            ("^a{2}b{1,}c{0,2}$", ["aab", "aabbcc"], ["ab", "aabccc"]),
            ("^{a}$", ["{a}"], ["a"]),
            ("^[^a-c\\d\\]]$", ["d", "ä", "😀"], ["b", "5", "]", "dd"]),
            ("^[\\w.-]+$", ["a_b.c-9"], ["ä", "a b"]),
            ("^.\\S\\D\\W$", ["😀xx "], ["\nxx ", "x5 a"]),
            ("^\\u00e4\\u{1F600}\\uD83D\\uDE00\\x41\\cJ\\0\\/$", ["ä😀😀A\n\u{0}/"], ["ä"]),
            ("^\\p{Lu}\\P{L}[\\p{Nd}\\p{Sc}]$", ["Ä-٣", "A1€"], ["ä-1", "Äa1"]),
            ("\\bcat\\b", ["a cat.", "cat"], ["concat", "cats"]),
            ("a\\Bb", ["ab"], ["a b"]),
            ("^(?=.*\\d)(?!.*\\s)(?<name>.){4,}$", ["abc1"], ["abcd", "ab 1", "ab1"]),
            ("(?<=€)\\d+(?<!0)$", ["€15", "€105"], ["15", "€10"]),
            ("^(?:(?!ab(?=c)).)*$", ["abd", "xx"], ["xabc"]),
        ] as [(String, [String], [String])]
    )
    func `patterns find`(pattern: String, found: [String], missed: [String]) throws {
        for text in found { #expect(try self.isFound(pattern, in: text) == true, "\(text)") }
        for text in missed { #expect(try self.isFound(pattern, in: text) == false, "\(text)") }
    }

    @Test(arguments: [
        "(", ")", "[a", "[b-a]", "*", "a**", "(?i)a", "\\", "\\q", "\\p{Script=Greek}", "\\u12", "(a)\\1", "\\k<a>",
        "a{3,2}",
        "a{99999}", "(?<a", "^*", String(repeating: "(", count: 100_000),
    ])
    func `patterns that cannot be read throw`(pattern: String) {
        #expect(throws: PatternError.self) { try JSONPattern(pattern) }
    }

    @Test func `a search ends with its steps`() throws {
        let pattern = try JSONPattern("a{50}b")
        var steps = 1000
        let text = [UInt8](repeating: 0x61, count: 1000)
        #expect(text.withUnsafeBytes { pattern.isFound(in: $0, steps: &steps) } == nil)
    }
}
