// SPDX-License-Identifier: Apache-2.0

import Testing

@testable import HoldfastCodec

@Suite("Integers as Python's cache libraries store them")
struct PythonIntegerTextTests {
    private func decode(_ text: String, as library: PythonIntegerText) -> PythonValue? {
        library.decode(Array(text.utf8)[...])
    }

    @Test("integers are text, and nothing else is", arguments: PythonIntegerText.allCases)
    func encode(_ library: PythonIntegerText) {
        #expect(library.encode(53) == Array("53".utf8))
        #expect(library.encode(PythonValue(UInt64.max)) == Array("18446744073709551615".utf8))
        #expect(library.encode(-5) == (library == .cashews ? nil : Array("-5".utf8)))
        for value in [true, nil, "5", 5.0, [5]] as [PythonValue] { #expect(library.encode(value) == nil) }
    }

    /// A codec that writes 53 as one byte is misunderstood, so 53 must be text.
    @Test("one byte can look like an integer", arguments: PythonIntegerText.allCases)
    func oneByte(_ library: PythonIntegerText) {
        #expect(library.decode([53]) == 5)
        #expect(library.decode([47]) == nil)
        #expect(library.encode(53).flatMap { library.decode($0[...]) } == 53)
    }

    @Test(
        "texts that int() accepts",
        arguments: [(" 12 ", 12), ("1_000", 1000), ("+5", 5), ("-5", -5), ("007", 7), ("\t1\u{B}\n", 1), ("-0", 0)]
    )
    func lenient(_ text: String, _ value: Int) {
        #expect(self.decode(text, as: .django) == .int(value))
        #expect(self.decode(text, as: .cachelib) == .int(value))
        #expect(self.decode(text, as: .cashews) == (text == "007" ? 7 : nil))
    }

    @Test(arguments: ["", " ", "_1", "1_", "1__0", "+_1", "+ 5", "1 2", "1.0", "0x10", "1e3", "!5", "--1", "5\0", "١"])
    func others(_ text: String) {
        for library in PythonIntegerText.allCases { #expect(self.decode(text, as: library) == nil) }
    }
}
