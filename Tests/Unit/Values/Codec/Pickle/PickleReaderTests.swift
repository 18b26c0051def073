// SPDX-License-Identifier: Apache-2.0

import Testing

@testable import HoldfastCodec

@Suite("Reading pickles")
struct PickleReaderTests {
    private func read(_ pickle: TextPickle, with reader: PickleReader = PickleReader()) throws(PickleError)
        -> PythonValue
    {
        try reader.read(pickle.bytes)
    }

    @Test("every type is read from every protocol", arguments: GoldenPickle.all)
    func golden(_ golden: GoldenPickle) throws {
        let value = try #require(golden.value)
        #expect(golden.pickles.count == 6)
        for pickle in golden.pickles { #expect(try PickleReader().read(pickle) == value) }
    }

    @Test("a pickle that is cut off is an error at any length", arguments: GoldenPickle.all)
    func cutOff(_ golden: GoldenPickle) {
        for pickle in golden.pickles {
            for length in pickle.indices {
                #expect(throws: PickleError.self) { try PickleReader().read(pickle[..<length]) }
            }
        }
    }

    @Test(
        "instructions that CPython keeps for long values",
        arguments: [
            ("\u{8D}\u{2}\0\0\0\0\0\0\0ab.", "ab"), ("\u{8E}\u{1}\0\0\0\0\0\0\0\u{FF}.", .bytes([0xFF])),
            ("B\u{1}\0\0\0\u{FF}.", .bytes([0xFF])), ("\u{8B}\u{1}\0\0\0\u{FF}.", -1), ("\u{8A}\0.", 0),
            ("]r\0\u{1}\0\0j\0\u{1}\0\00.", []), ("NK\u{1}0.", nil), ("K\u{1}2\u{86}.", .tuple([1, 1])),
            ("N(K\u{1}1.", nil), ("N(0.", nil), ("L-5L\n.", -5), ("L5\n.", 5), ("F-1e3\n.", -1000.0),
        ] as [(TextPickle, PythonValue)]
    )
    func rareInstructions(_ pickle: TextPickle, _ value: PythonValue) throws {
        #expect(try self.read(pickle) == value)
    }

    @Test(
        "strings of Python 2 are text, or bytes if they are no UTF-8",
        arguments: [
            ("S'a\\n\\x41\\101\\'\\\\'\n.", "a\nAA'\\"), ("S\"it's\"\n.", "it's"), ("U\u{2}ab.", "ab"),
            ("T\u{1}\0\0\0\u{FF}.", .bytes([0xFF])), ("S'\\xff'\n.", .bytes([0xFF])),
        ] as [(TextPickle, PythonValue)]
    )
    func oldStrings(_ pickle: TextPickle, _ value: PythonValue) throws {
        #expect(try self.read(pickle) == value)
    }

    // MARK: - More than plain data

    @Test(
        "a name that is not plain data is refused, and the error has it",
        arguments: [
            ("cos\nsystem\n(S'true'\ntR.", "os.system"),
            ("\u{80}\u{4}\u{8C}\u{2}os\u{8C}\u{6}system\u{93}.", "os.system"),
            ("cbuiltins\neval\n.", "builtins.eval"), ("c__builtin__\ngetattr\n.", "__builtin__.getattr"),
            ("cdatetime\ndatetime.now\n.", "datetime.datetime.now"), ("ca\u{1B}[2J\nb\n.", "a\\u{1b}[2J.b"),
        ] as [(TextPickle, String)]
    )
    func unsupportedNames(_ pickle: TextPickle, _ name: String) {
        let error = PickleError(.unsupportedName, message: "the pickle asks for \(name), which is not plain data")
        #expect(throws: error) { try self.read(pickle) }
    }

    @Test(
        "instructions that plain data does not need are refused by name",
        arguments: [
            ("(ios\nsystem\n.", "INST"), ("(No.", "OBJ"), ("Pname\n.", "PERSID"), ("NQ.", "BINPERSID"),
            ("\u{82}\u{1}.", "EXT1"), ("\u{83}\u{1}\0.", "EXT2"), ("\u{84}\u{1}\0\0\0.", "EXT4"),
            ("NN}\u{92}.", "NEWOBJ_EX"), ("\u{97}.", "NEXT_BUFFER"), ("N\u{98}.", "READONLY_BUFFER"),
        ] as [(TextPickle, String)]
    )
    func unsupportedInstructions(_ pickle: TextPickle, _ name: String) throws {
        let error = try #require(throws: PickleError.self) { try self.read(pickle) }
        #expect(error.code == .unsupportedInstruction)
        #expect(error.message.contains(" \(name),"))
    }

    @Test("types that the program adds are read as data")
    func forms() throws {
        let reader = PickleReader(forms: [
            "m.Row": .tuple, "m.User": .attributes, "m.Color": .argument, "pytz._UTC": .utc,
        ])
        #expect(try self.read("cm\nRow\n(K\u{1}K\u{2}t\u{81}.", with: reader) == .tuple([1, 2]))
        #expect(try self.read("cm\nUser\n)\u{81}}U\u{1}aK\u{1}sb.", with: reader) == ["a": 1])
        #expect(try self.read("cm\nUser\n)\u{81}N}U\u{1}aK\u{1}s\u{86}b.", with: reader) == ["a": 1])
        #expect(try self.read("cm\nColor\nK\u{3}\u{85}R.", with: reader) == 3)
        let time: TextPickle = "cdatetime\ntime\nC\u{6}\u{1}\0\0\0\0\0cpytz\n_UTC\n)R\u{86}R."
        #expect(try self.read(time, with: reader) == PythonTime(hour: 1, offset: .zero).map(PythonValue.time))
        #expect(throws: PickleError.self) { try self.read("cm\nOther\n.", with: reader) }
        // Protocols 0 and 1 name the type that an instance is made from.
        let row: TextPickle = "ccopy_reg\n_reconstructor\n(cm\nRow\nc__builtin__\ntuple\n(K\u{1}ttR."
        #expect(try self.read(row, with: reader) == .tuple([1]))
        let user: TextPickle = "ccopy_reg\n_reconstructor\n(cm\nUser\nc__builtin__\nobject\nNtR}U\u{1}aK\u{1}sb."
        #expect(try self.read(user, with: reader) == ["a": 1])
    }

    @Test(
        "what Python would not build is refused",
        arguments: [
            "", ".", "N", "NN.", "N.N", "(N.", "(.", "a.", "]a.", "](a.", "Na.", "NNa.", "]K\u{1}s.", "}N(NNNu.",
            "}(Nu.",
            "}]Ns.", "\u{8F}(]\u{90}.", "(}\u{91}.", "h\0.", "g0\n.", "gx\n.", "\u{80}\u{6}N.", "I1x\n.", "I\n.",
            "L-\n.",
            "F0x10\n.", "Fone\n.", "S'a\n.", "Sa\n.", "S'\\q'\n.", "\u{8C}\u{1}\u{FF}.", "\u{FF}.", "NNR.", "N)R.",
            "cdatetime\ndate\n.", "cdatetime\ndate\n)R.", "cdatetime\ndate\nC\u{4}\u{7}\u{E8}\u{2}\u{1E}\u{85}R.",
            "cdatetime\ntimezone\ncdatetime\ntimedelta\n)R\u{85}R.", "cuuid\nUUID\n)\u{81}.", "N}b.",
            "cuuid\nUUID\nU\u{1}a\u{85}R.", "cdecimal\nDecimal\nU\u{1}a\u{85}R.", "\u{95}\u{9}\0\0\0\0\0\0\0N.",
        ] as [TextPickle]
    )
    func damaged(_ pickle: TextPickle) {
        #expect(throws: PickleError.self) { try self.read(pickle) }
    }

    @Test("a lone surrogate is an error or replaced")
    func surrogates() throws {
        for pickle in ["V\\ud800!\n.", "\u{8C}\u{4}\u{ED}\u{A0}\u{80}!."] as [TextPickle] {
            var reader = PickleReader()
            #expect(try #require(throws: PickleError.self) { try self.read(pickle) }.code == .unsupportedValue)
            reader.replacesSurrogates = true
            #expect(try self.read(pickle, with: reader) == "\u{FFFD}!")
        }
    }

    // MARK: - Limits

    @Test(
        "a container that contains itself is refused",
        arguments: ["]q\0h\0a.", "}q\0Nh\0s.", "]q\0(h\0t\u{85}a.", "(]q\0h\0\u{85}atq\u{1}."] as [TextPickle]
    )
    func selfContaining(_ pickle: TextPickle) throws {
        #expect(try #require(throws: PickleError.self) { try self.read(pickle) }.code == .selfContaining)
    }

    /// Returns a pickle in which each list contains the previous one twice.
    private func doubled(times: Int) -> [UInt8] {
        var pickle: [UInt8] = [0x80, 4, 0x5D, 0x94]
        for level in 0..<UInt8(times) { pickle += [0x30, 0x5D, 0x28, 0x68, level, 0x68, level, 0x65, 0x94] }
        return pickle + [0x2E]
    }

    @Test("a list that is used twice counts twice")
    func sharedLists() throws {
        let small = try PickleReader().read(self.doubled(times: 3))
        let pair = PythonValue.list([[], []])
        #expect(small == .list([.list([pair, pair]), .list([pair, pair])]))
        let error = try #require(throws: PickleError.self) { try PickleReader().read(self.doubled(times: 31)) }
        #expect(error == PickleError(.limitExceeded, message: "the pickle describes more than 300000 values"))
    }

    @Test("each limit has an error of its own")
    func limits() throws {
        func message(_ pickle: TextPickle, _ change: (inout PickleLimits) -> Void) throws -> String {
            var limits = PickleLimits()
            change(&limits)
            let error = try #require(throws: PickleError.self) {
                try self.read(pickle, with: PickleReader(limits: limits))
            }
            #expect(error.code == .limitExceeded)
            return error.message
        }
        #expect(try message("(NNt.") { $0.bytes = 4 } == "the pickle has 5 bytes, more than the limit of 4")
        #expect(try message("]]]aa.") { $0.nesting = 2 } == "the pickle is nested deeper than 2 levels")
        #expect(try message("(NNNt.") { $0.nodes = 3 } == "the pickle describes more than 3 values")
        #expect(try message("(NNNt.") { $0.nodes = 1 } == "the pickle has more than 2 parts")
        #expect(
            try message("(NNNt.") { $0.stackDepth = 3 } == "more than 3 values of the pickle wait for their container"
        )
        #expect(try message("Nq\0q\u{1}q\u{2}.") { $0.memoEntries = 2 } == "the pickle remembers more than 2 values")
        func nested(_ levels: Int) -> [UInt8] {
            Array(repeating: 0x5D, count: levels) + Array(repeating: 0x61, count: levels - 1) + [0x2E]
        }
        #expect(try PickleReader().read(nested(128)) != [])
        #expect(throws: PickleError.self) { try PickleReader().read(nested(129)) }
    }

    @Test("values that are added one by one to a list count while they are added")
    func longLists() {
        // The end of the pickle is missing, which the reader would find only later.
        let pickle: [UInt8] = [0x5D] + (0..<300_002).flatMap { _ -> [UInt8] in [0x4E, 0x61] }
        #expect(throws: PickleError(.limitExceeded, message: "the pickle has more than 600000 parts")) {
            try PickleReader().read(pickle)
        }
    }

    @Test("a long text counts more than once, and each time that it is used")
    func longTexts() {
        var pickle: [UInt8] = [0x28, 0x58, 0, 0, 1, 0] + Array(repeating: 0x61, count: 65_536) + [0x71, 0]
        for _ in 0..<1000 { pickle += [0x68, 0] }
        #expect(throws: PickleError(.limitExceeded, message: "the pickle describes more than 300000 values")) {
            try PickleReader().read(pickle + [0x74, 0x2E])
        }
    }
}
