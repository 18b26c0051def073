// SPDX-License-Identifier: Apache-2.0

import Testing

@testable import HoldfastCodec

@Suite("Writing pickles")
struct PickleWriterTests {
    @Test("what is written is read as the same value", arguments: GoldenPickle.all)
    func roundTrip(_ golden: GoldenPickle) throws {
        let value = try #require(golden.value)
        for version in [PickleProtocol.two, .four] {
            let pickle = try PickleWriter(version: version).write(value)
            #expect(pickle.starts(with: [0x80, version.rawValue]))
            #expect(try PickleReader().read(pickle) == value)
        }
    }

    @Test(
        "values have the bytes that CPython has been given",
        arguments: [
            (["a": 1], "8004 7d28 8c0161 4b01 75 2e"), ([], "8004 5d 2e"), (.tuple([nil, true]), "8004 4e88 86 2e"),
            (.int(1 << 32), "8004 8a05 0000000001 2e"), (.int(-1 << 39), "8004 8a05 0000000080 2e"),
            (.bytes([255]), "8004 43 01 ff 2e"), (1.5, "8004 47 3ff8000000000000 2e"),
            // The keys of the second row refer to those of the first one.
            ([["a": 1], ["a": 2]], "8004 5d28 7d288c0161944b0175 7d2868004b0275 65 2e"),
        ] as [(PythonValue, String)]
    )
    func bytes(_ value: PythonValue, _ expected: String) throws {
        #expect(try PickleWriter().write(value) == Array(hexadecimal: expected))
    }

    @Test("lengths at the borders of the instructions", arguments: [0, 255, 256, 65_535, 65_536])
    func lengths(_ count: Int) throws {
        let values: [PythonValue] = [
            .text(String(repeating: "a", count: count)), .bytes(Array(repeating: 0xFF, count: count)),
            .list(Array(repeating: nil, count: count)), .tuple(Array(repeating: nil, count: count)),
        ]
        for value in values {
            #expect(try PickleReader().read(PickleWriter().write(value)) == value)
            #expect(try PickleReader().read(PickleWriter(version: .two).write(value)) == value)
        }
    }

    @Test("more than 256 keys and names can be remembered")
    func manyKeys() throws {
        let row = PythonValue.dictionary(PythonDictionary((0..<300).map { (key: .text("k\($0)"), value: .int($0)) }))
        let value = PythonValue.list([row, row, .set([.decimal(try #require(PythonDecimal("1")))])])
        for version in [PickleProtocol.two, .four] {
            #expect(try PickleReader().read(PickleWriter(version: version).write(value)) == value)
        }
    }

    @Test("what Python would not load is refused")
    func refusals() throws {
        let keys: [PythonValue] = [.dictionary([[1]: 2]), .set([[1]]), .frozenset([.tuple([.set([])])])]
        for value in keys {
            #expect(
                try #require(throws: PickleError.self) { try PickleWriter().write(value) }.code == .unsupportedValue
            )
        }
        let deep = (0..<128).reduce(PythonValue.none) { value, _ in [value] }
        #expect(try PickleReader().read(PickleWriter().write(deep)) == deep)
        #expect(try #require(throws: PickleError.self) { try PickleWriter().write([deep]) }.code == .limitExceeded)
    }
}
