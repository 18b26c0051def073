// SPDX-License-Identifier: Apache-2.0

/// Runs the instructions of a pickle on a stack, as `pickle.Unpickler` does.
struct PickleMachine {
    /// The containers that the pickle has made.
    var objects: PickleObjects
    /// What the pickle may ask for at most.
    let limits: PickleLimits
    /// The bytes of strings that constructors have looked at.
    var convertedBytes = 0
    private let forms: [String: PickleForm]
    private let replacesSurrogates: Bool
    private var input: PickleInput
    private var stack: [PickleItem] = []
    /// The heights of the stack at which containers begin.
    private var marks: [Int] = []
    private var memo = PickleMemo()

    /// Creates a machine that has read nothing.
    init(reader: PickleReader, input: ArraySlice<UInt8>) {
        self.limits = reader.limits
        self.forms = reader.forms
        self.replacesSurrogates = reader.replacesSurrogates
        self.input = PickleInput(input)
        // Arguments of constructors are items, too.
        let (limit, isTooLarge) = reader.limits.nodes.multipliedReportingOverflow(by: 2)
        self.objects = PickleObjects(limit: isTooLarge ? .max : limit)
    }

    /// Reads all instructions.
    ///
    /// - Returns: The value that is left.
    mutating func run() throws(PickleError) -> PickleItem {
        while true {
            let byte = try self.input.byte()
            guard let opcode = PickleOpcode(rawValue: byte) else {
                throw self.damaged("0x\(String(byte, radix: 16)) is no instruction of a pickle")
            }
            if opcode == .stop { return try self.finish() }
            try self.perform(opcode)
        }
    }

    private mutating func finish() throws(PickleError) -> PickleItem {
        let result = try self.pop()
        guard self.stack.isEmpty, self.marks.isEmpty else {
            throw self.damaged("the pickle ends inside of a container")
        }
        guard self.input.remaining == 0 else {
            throw self.damaged("\(self.input.remaining) bytes follow the end of the pickle")
        }
        return result
    }

    private mutating func perform(_ opcode: PickleOpcode) throws(PickleError) {
        switch opcode {
        case .proto: try self.checkProtocol()
        case .frame: try self.checkFrame()
        case .stop: break

        case .none: try self.push(.value(.none))
        case .newTrue: try self.push(.value(.bool(true)))
        case .newFalse: try self.push(.value(.bool(false)))
        case .int: try self.push(.value(self.intLine()))
        case .binInt: try self.push(.value(.int(Int(Int32(truncatingIfNeeded: self.input.number(bytes: 4))))))
        case .binInt1: try self.push(.value(.int(Int(self.input.byte()))))
        case .binInt2: try self.push(.value(.int(Int(self.input.number(bytes: 2)))))
        case .long: try self.push(.value(self.longLine()))
        case .long1: try self.push(.value(PythonValue(littleEndianBytes: self.counted(by: 1))))
        case .long4: try self.push(.value(PythonValue(littleEndianBytes: self.counted(by: 4))))
        case .float: try self.push(.value(self.floatLine()))
        case .binFloat:
            try self.push(.value(.float(Double(bitPattern: self.input.number(bytes: 8).byteSwapped))))
        case .unicode: try self.push(.value(.text(self.text(PickleText.unescapedUnicode(self.input.line())))))
        case .shortBinUnicode: try self.push(.value(.text(self.text(self.counted(by: 1)))))
        case .binUnicode: try self.push(.value(.text(self.text(self.counted(by: 4)))))
        case .binUnicode8: try self.push(.value(.text(self.text(self.counted(by: 8)))))
        case .shortBinBytes: try self.push(.value(.bytes(Array(self.counted(by: 1)))))
        case .binBytes: try self.push(.value(.bytes(Array(self.counted(by: 4)))))
        case .binBytes8, .byteArray8: try self.push(.value(.bytes(Array(self.counted(by: 8)))))
        case .string: try self.push(Self.oldString(self.stringLine()))
        case .binString: try self.push(Self.oldString(self.counted(by: 4)))
        case .shortBinString: try self.push(Self.oldString(self.counted(by: 1)))

        case .mark: try self.mark()
        case .emptyList: try self.push(self.objects.create(.list))
        case .emptyTuple: try self.push(self.objects.create(.tuple))
        case .emptyDict: try self.push(self.objects.create(.dictionary))
        case .emptySet: try self.push(self.objects.create(.set))
        case .list: try self.collect(.list, from: self.popMark())
        case .tuple: try self.collect(.tuple, from: self.popMark())
        case .dict: try self.collect(.dictionary, from: self.popMark())
        case .frozenSet: try self.collect(.frozenset, from: self.popMark())
        case .tuple1: try self.collect(.tuple, last: 1)
        case .tuple2: try self.collect(.tuple, last: 2)
        case .tuple3: try self.collect(.tuple, last: 3)
        case .append: try self.extend(.list, last: 1)
        case .setItem: try self.extend(.dictionary, last: 2)
        case .appends: try self.extend(.list, from: self.popMark())
        case .setItems: try self.extend(.dictionary, from: self.popMark())
        case .addItems: try self.extend(.set, from: self.popMark())

        case .pop: try self.discard()
        case .popMark: self.stack.removeSubrange(try self.popMark()...)
        case .dup: try self.pushAgain(self.top())
        case .get: try self.recall(self.indexLine())
        case .binGet: try self.recall(UInt64(self.input.byte()))
        case .longBinGet: try self.recall(self.input.number(bytes: 4))
        case .put: try self.remember(at: self.indexLine())
        case .binPut: try self.remember(at: UInt64(self.input.byte()))
        case .longBinPut: try self.remember(at: self.input.number(bytes: 4))
        case .memoize: try self.remember(at: UInt64(self.memo.count))

        case .global: try self.push(.type(self.type(module: self.nameLine(), name: self.nameLine())))
        case .stackGlobal: try self.pushNamedType()
        case .reduce:
            let arguments = try self.pop()
            try self.push(self.call(self.pop(), with: arguments))
        case .newObj:
            let arguments = try self.pop()
            try self.push(self.instance(of: self.pop(), with: arguments))
        case .build:
            let state = try self.pop()
            try self.setState(of: self.top(), to: state)

        case .inst, .obj, .newObjEx, .persid, .binPersid, .ext1, .ext2, .ext4, .nextBuffer, .readOnlyBuffer:
            throw PickleError(
                .unsupportedInstruction,
                message: "the pickle uses the instruction \(opcode.name), which plain data does not need"
            )
        }
    }

    /// An error at the current offset.
    func damaged(_ problem: String) -> PickleError {
        PickleError(.damaged, message: "\(problem) (byte \(self.input.offset))")
    }
}

// MARK: - Stack

// What each instruction needs is `mutating`, because a call of another function can copy the machine.
extension PickleMachine {
    private mutating func push(_ item: PickleItem) throws(PickleError) {
        try self.checkDepth()
        self.stack.append(item)
    }

    private mutating func push(_ object: Int) throws(PickleError) {
        try self.push(.object(object))
    }

    private mutating func checkDepth() throws(PickleError) {
        guard self.stack.count + self.marks.count < self.limits.stackDepth else {
            throw PickleError(
                .limitExceeded,
                message: "more than \(self.limits.stackDepth) values of the pickle wait for their container"
            )
        }
    }

    /// Puts an item on the stack that is in use elsewhere.
    private mutating func pushAgain(_ item: PickleItem) throws(PickleError) {
        self.objects.share(item)
        try self.push(item)
    }

    private mutating func top() throws(PickleError) -> PickleItem {
        guard self.stack.count > self.marks.last ?? 0, let item = self.stack.last else { throw self.missing() }
        return item
    }

    private mutating func pop() throws(PickleError) -> PickleItem {
        guard self.stack.count > self.marks.last ?? 0, let item = self.stack.popLast() else { throw self.missing() }
        return item
    }

    private func missing() -> PickleError { self.damaged("an instruction of the pickle lacks its values") }

    private mutating func mark() throws(PickleError) {
        try self.checkDepth()
        self.marks.append(self.stack.count)
    }

    /// Ends a container.
    ///
    /// - Returns: The index of its first item on the stack.
    private mutating func popMark() throws(PickleError) -> Int {
        guard let start = self.marks.popLast() else { throw self.missing() }
        return start
    }

    /// Removes a value or a mark.
    private mutating func discard() throws(PickleError) {
        if self.marks.last == self.stack.count, !self.marks.isEmpty {
            self.marks.removeLast()
        } else {
            _ = try self.pop()
        }
    }

    /// The index of the first of the last items.
    private mutating func start(ofLast count: Int) throws(PickleError) -> Int {
        let start = self.stack.count - count
        guard start >= self.marks.last ?? 0 else { throw self.missing() }
        return start
    }

    /// Replaces the last items by a container of them.
    private mutating func collect(_ kind: PickleObjects.Kind, last count: Int) throws(PickleError) {
        try self.collect(kind, from: self.start(ofLast: count))
    }

    private mutating func collect(_ kind: PickleObjects.Kind, from start: Int) throws(PickleError) {
        let object = try self.objects.create(kind)
        try self.move(from: start, to: object)
        try self.push(object)
    }

    /// Moves the last items to the container before them.
    private mutating func extend(_ kind: PickleObjects.Kind, last count: Int) throws(PickleError) {
        try self.extend(kind, from: self.start(ofLast: count))
    }

    private mutating func extend(_ kind: PickleObjects.Kind, from start: Int) throws(PickleError) {
        guard start > self.marks.last ?? 0 else { throw self.missing() }
        guard case .object(let object) = self.stack[start - 1], self.objects.accepts(kind, in: object) else {
            throw self.damaged("the pickle adds values to something that is no container of their kind")
        }
        try self.move(from: start, to: object)
    }

    private mutating func move(from start: Int, to object: Int) throws(PickleError) {
        let kind = self.objects.kind(of: object)
        guard (self.stack.count - start).isMultiple(of: 2) || (kind != .dictionary && kind != .attributes) else {
            throw self.damaged("a key of the pickle has no value")
        }
        try self.objects.move(from: start, of: &self.stack, to: object)
    }
}

// MARK: - Memo

/// The items that a pickle can use again, by the numbers that it gives them.
private struct PickleMemo {
    /// The items 0, 1, 2 and so on, as CPython numbers them.
    private var sequence: [PickleItem] = []
    /// All others.
    private var others: [UInt64: PickleItem] = [:]

    /// The number of items.
    var count: Int { self.sequence.count + self.others.count }

    /// The item with a number.
    subscript(index: UInt64) -> PickleItem? {
        get { index < UInt64(self.sequence.count) ? self.sequence[Int(index)] : self.others[index] }
        set {
            guard let newValue else { return }
            if index < UInt64(self.sequence.count) {
                self.sequence[Int(index)] = newValue
            } else if index == UInt64(self.sequence.count), self.others.isEmpty {
                self.sequence.append(newValue)
            } else {
                self.others[index] = newValue
            }
        }
    }
}

extension PickleMachine {
    private mutating func remember(at index: UInt64) throws(PickleError) {
        guard self.memo.count < self.limits.memoEntries else {
            throw PickleError(
                .limitExceeded,
                message: "the pickle remembers more than \(self.limits.memoEntries) values"
            )
        }
        self.memo[index] = try self.top()
    }

    private mutating func recall(_ index: UInt64) throws(PickleError) {
        guard let item = self.memo[index] else { throw self.damaged("the pickle has not remembered value \(index)") }
        try self.pushAgain(item)
    }
}

// MARK: - Arguments of instructions

extension PickleMachine {
    private mutating func checkProtocol() throws(PickleError) {
        let version = try self.input.byte()
        guard version <= 5 else {
            throw PickleError(
                .unsupportedInstruction,
                message: "the pickle has protocol \(version); 0 to 5 can be read"
            )
        }
    }

    private mutating func checkFrame() throws(PickleError) {
        let length = try self.input.number(bytes: 8)
        guard length <= UInt64(self.input.remaining) else {
            throw self.damaged("the pickle is cut off: \(length) bytes should follow, not \(self.input.remaining)")
        }
    }

    /// Reads bytes whose number stands before them.
    private mutating func counted(by width: Int) throws(PickleError) -> ArraySlice<UInt8> {
        let count = try self.input.number(bytes: width)
        return try self.input.take(count)
    }

    private mutating func text(_ bytes: some Collection<UInt8>) throws(PickleError) -> String {
        if let text = String(validating: bytes, as: UTF8.self) { return text }
        guard let text = String(validating: PickleText.replacingSurrogates(in: bytes), as: UTF8.self) else {
            throw self.damaged("a string of the pickle is not UTF-8")
        }
        guard self.replacesSurrogates else {
            throw PickleError(
                .unsupportedValue,
                message: "a string of the pickle has a lone surrogate, which is no character"
            )
        }
        return text
    }

    private mutating func intLine() throws(PickleError) -> PythonValue {
        let line = try self.input.line()
        // Protocols 0 and 1 write truth values like this.
        if line.elementsEqual("00".utf8) { return .bool(false) }
        if line.elementsEqual("01".utf8) { return .bool(true) }
        return try self.integer(line)
    }

    private mutating func longLine() throws(PickleError) -> PythonValue {
        let line = try self.input.line()
        return try self.integer(line.last == UInt8(ascii: "L") ? line.dropLast() : line)
    }

    private mutating func integer(_ digits: ArraySlice<UInt8>) throws(PickleError) -> PythonValue {
        guard let value = PythonValue(decimalDigits: digits) else {
            throw self.damaged("an integer of the pickle is no decimal number of at most 4300 digits")
        }
        return value
    }

    private mutating func floatLine() throws(PickleError) -> PythonValue {
        let line = try self.input.line()
        // Swift would also accept hexadecimal numbers.
        guard line.count <= 400, !line.contains(where: { $0 | 0x20 == UInt8(ascii: "x") }),
            let value = Double(String(decoding: line, as: UTF8.self))
        else { throw self.damaged("a float of the pickle is no number") }
        return .float(value)
    }

    private mutating func stringLine() throws(PickleError) -> [UInt8] {
        guard let bytes = PickleText.unquoted(try self.input.line()) else {
            throw self.damaged("a string of the pickle is not quoted as it should be")
        }
        return bytes
    }

    /// A `str` of Python 2, which is text if it is UTF-8, and bytes otherwise.
    private static func oldString(_ bytes: some Collection<UInt8>) -> PickleItem {
        String(validating: bytes, as: UTF8.self).map(PickleItem.oldText) ?? .value(.bytes(Array(bytes)))
    }

    private mutating func indexLine() throws(PickleError) -> UInt64 {
        let line = try self.input.line()
        guard case .int(let index)? = PythonValue(decimalDigits: line), index >= 0 else {
            throw self.damaged("the number of a remembered value is none")
        }
        return UInt64(index)
    }

    private mutating func nameLine() throws(PickleError) -> String {
        String(decoding: try self.input.line(), as: UTF8.self)
    }

    private mutating func pushNamedType() throws(PickleError) {
        guard case .value(.text(let name)) = try self.pop(), case .value(.text(let module)) = try self.pop() else {
            throw self.damaged("the name of a type is not a string")
        }
        try self.push(.type(self.type(module: module, name: name)))
    }

    private func type(module: String, name: String) throws(PickleError) -> PickleType {
        let fullName = module + "." + name
        if let type = PickleType.named(fullName) { return type }
        if let form = self.forms[fullName] { return .added(form) }
        if let type = PickleType.ofLibraries[fullName] { return type }
        throw PickleType.refusal(of: fullName)
    }
}
