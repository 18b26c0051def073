// SPDX-License-Identifier: Apache-2.0

import HoldfastSystem
import Testing

@Suite("The JSON reader")
struct JSONReaderTests {
    private func isJSON(_ bytes: [UInt8]) -> Bool {
        (try? JSONDocument(bytes, rules: JSONRules(maximumDepth: 64))) != nil
    }

    @Test(arguments: [
        "", " ", "nul", "nulll", "tru", "01", "-", "1.", ".5", "1e", "+1", "0x1", "[", "]", "[1,]", "[,1]", "[1 2]",
        "{", "{}}",
        #"{"a"}"#, #"{"a":}"#, #"{"a":1,}"#, "{1:2}", #"{"a":1]"#, #"[1}"#, #"""#, #""\x""#, #""\u12g4""#, #""\ud800""#,
        #""\ud800\u0041""#, #""\udc00""#, "\"\n\"", "1 2", "1e9999999999999999", "\u{feff}1", "'a'",
    ])
    func `what is not JSON is refused`(text: String) { #expect(!self.isJSON(Array(text.utf8))) }

    @Test(
        arguments: [
            [0x22, 0xff, 0x22], [0x22, 0xc0, 0x80, 0x22], [0x22, 0xed, 0xa0, 0x80, 0x22],
            [0x22, 0xf4, 0x90, 0x80, 0x80, 0x22],
            [0x22, 0xe2, 0x82, 0x22], [0x22, 0x00, 0x22], [0x31, 0x00], [0x22, 0xc3],
        ] as [[UInt8]]
    )
    func `invalid bytes are refused`(bytes: [UInt8]) { #expect(!self.isJSON(bytes)) }

    @Test func `strings are unescaped at each length`() throws {
        for length in 0..<40 {
            let plain = String(repeating: "x", count: length)
            let document = try JSONDocument(
                Array(#"["\#(plain)\t\#(plain)ä\ud83d\ude00\"",0]"#.utf8),
                rules: JSONRules(maximumDepth: 2)
            )
            #expect(document.withView { $0.string(at: 1) } == "\(plain)\t\(plain)ä😀\"")
        }
    }

    private func cause(_ json: String, change: (inout JSONRules) -> Void = { _ in }) -> JSONSyntaxError.Cause? {
        var rules = JSONRules(maximumDepth: 2)
        change(&rules)
        do { _ = try JSONDocument(Array(json.utf8), rules: rules) } catch { return error.cause }
        return nil
    }

    @Test func `the rules decide whether an empty container is a level`() {
        #expect(self.cause("[[1]]") == nil)
        #expect(self.cause("[[{}]]") == .tooDeep(limit: 2))
        #expect(self.cause("[[{}]]") { $0.countsEmptyContainers = false } == nil)
        #expect(self.cause("[[[1]]]") { $0.countsEmptyContainers = false } == .tooDeep(limit: 2))
    }

    @Test func `deep documents need no stack`() {
        let json = String(repeating: "[", count: 100_000) + String(repeating: "]", count: 100_000)
        #expect(self.cause(json) { $0.maximumDepth = .max } == nil)
    }

    @Test func `the rules decide which names are duplicates`() {
        let (same, escaped) = (#"{"a":1,"a":2}"#, #"{"\n":0,"a":1,"\u0061":2}"#)
        #expect(self.cause(same) == nil)
        #expect(self.cause(same) { $0.uniqueNames = .asWritten } == .duplicateName("a"))
        #expect(self.cause(escaped) { $0.uniqueNames = .asWritten } == nil)
        #expect(self.cause(escaped) { $0.uniqueNames = .asStrings } == .duplicateName("a"))
        #expect(self.cause(#"{"a":{"a":1},"b":{"a":1}}"#) { $0.uniqueNames = .asStrings } == nil)
    }

    @Test func `the rules decide which numbers are accepted`() {
        let (large, tiny) = ("1e400", "1e-9999999999999999")
        #expect(self.cause(large) == nil && self.cause(tiny) == .longExponent)
        #expect(self.cause(large) { $0.numbers = .finite } == .infiniteNumber)
        #expect(self.cause(tiny) { $0.numbers = .finite } == nil)
        #expect(self.cause("[\(large),\(tiny)]") { $0.numbers = .all } == nil)
    }

    @Test(arguments: [
        ("[01]", 3, "this is unexpected"), (#""\x ""#, 4, "invalid escape"), (#""\u12g4""#, 4, "invalid escape"),
        (#""\u12"#, 4, "invalid escape"), (#""\ud800x""#, 8, "invalid escape"), (#""\"#, 3, "does not end"),
        ("[1e999]", 7, "does not match"), ("\u{FEFF}1", 1, "byte order mark"), ("1 2", 3, "more text"),
        (#"{"é":1,"é":2,}"#, 8, "appears twice"), ("[1,]", 4, "extra comma"), ("[", 2, "not complete"),
    ])
    func `a check names the column and the likely mistake`(json: String, column: Int, cause: String) throws {
        let fault = try #require(JSONCheck.fault(in: Array(json.utf8)))
        #expect(fault.column == column && fault.cause.contains(cause), "\(fault)")
        #expect(fault.isAmbiguous == (cause == "appears twice"))
    }

    @Test func `the members of an object keep their bytes`() throws {
        let json = try #require(JSONText(#" { "\u0061" : [ "x\n" , "" ] ,"b":1.50,"b":{ },"c": "\u00e9\u0000"} "#.utf8))
        let members = try #require(json.members)
        #expect(members.map(\.name) == ["a", "b", "b", "c"])
        #expect(members.map(\.value.text) == [#"[ "x\n" , "" ]"#, "1.50", "{ }", #""\u00e9\u0000""#])
        #expect(members.map(\.value.strings) == [["x\n", ""], nil, nil, nil])
        #expect(members.map(\.value.string) == [nil, nil, nil, "é\0"])
        #expect(JSONText(#"["a",1]"#.utf8)?.strings == nil && JSONText("[]".utf8)?.members == nil)
    }

    @Test(arguments: [1, 3, 100])
    func `a list is split in pieces of any size, also after an invalid element`(size: Int) {
        let bytes = Array("[{\"a\":\"],\\\"\"},\n{x},,\n\"\(String(repeating: "y", count: 30))\", [1,2]".utf8)
        var splitter = JSONListSplitter(limit: 20)
        let elements = stride(from: 0, to: bytes.count, by: size).flatMap {
            splitter.split(Array(bytes[$0...].prefix(size)))
        }
        let strings = elements.map { $0.bytes.map { String(decoding: $0, as: UTF8.self) } }
        #expect(strings == [#"{"a":"],\""}"#, "{x}", ",", nil])
        #expect(elements.map(\.line) == [1, 2, 2, 3])
        #expect(splitter.finish()?.problem == "the list does not end")
    }

    @Test func `a number becomes a Double only with all its digits`() {
        for number in ["0.1", "1.50", "-0.0", "1e22", "5e-324", "0.30000000000000004"] {
            #expect(DecimalDigits.exactDouble(number) == Double(number))
        }
        for number in ["1e400", "1e-400", "3e-324", "0.10000000000000000001"] {
            #expect(DecimalDigits.exactDouble(number) == nil)
        }
    }
}
