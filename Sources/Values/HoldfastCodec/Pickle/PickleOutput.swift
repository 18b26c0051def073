// SPDX-License-Identifier: Apache-2.0

import HoldfastSystem

/// The bytes of a pickle while it is written.
struct PickleOutput {
    /// What a pickle says once and then refers to.
    private enum Remembered: Hashable {
        /// A key in ASCII. The size tells it from strings that Swift finds equal.
        case text(String, size: Int)
        case name(String, module: String)
    }

    private var bytes: [UInt8]
    /// Whether Python 2 must be able to read the pickle.
    private let isOld: Bool
    private var depth = 0
    /// The numbers by which the pickle remembers types, functions and the keys of inner dictionaries.
    private var memo: [Remembered: UInt8] = [:]

    /// Creates a pickle without a value.
    init(version: PickleProtocol) {
        self.isOld = version == .two
        self.bytes = [PickleOpcode.proto.rawValue, version.rawValue]
    }

    /// Ends the pickle after its value.
    ///
    /// - Returns: The whole pickle.
    mutating func finish() -> [UInt8] {
        self.emit(.stop)
        return self.bytes
    }

    /// Writes a value.
    mutating func write(_ value: PythonValue) throws(PickleError) {
        switch value {
        case .none: self.emit(.none)
        case .bool(let value): self.emit(value ? .newTrue : .newFalse)
        case .int(let value): self.write(integer: value)
        case .largeInt(let value): self.write(longInteger: value.littleEndianBytes)
        case .float(let value):
            self.emit(.binFloat)
            self.write(number: value.bitPattern.byteSwapped, width: 8)
        case .text(let value): self.write(text: value)
        case .bytes(let value): self.write(bytes: value)
        case .list, .tuple, .dictionary, .set, .frozenset: try self.write(container: value)
        case .datetime, .date, .time, .timedelta: self.write(time: value)
        case .decimal(let value):
            self.write(name: "Decimal", of: "decimal")
            self.write(text: value.description)
            self.emit(.tuple1, .reduce)
        case .uuid(let value):
            self.write(name: "UUID", of: "uuid")
            self.write(text: value.uuidString.lowercased())
            self.emit(.tuple1, .reduce)
        }
    }
}

// MARK: - Containers

extension PickleOutput {
    private mutating func write(container: PythonValue) throws(PickleError) {
        let limit = PickleLimits().nesting
        guard self.depth < limit else {
            throw PickleError(.limitExceeded, message: "the value is nested deeper than \(limit) levels")
        }
        self.depth += 1
        defer { self.depth -= 1 }
        switch container {
        case .list(let elements): try self.write(list: elements)
        case .tuple(let elements): try self.write(tuple: elements)
        case .dictionary(let pairs): try self.write(dictionary: pairs)
        case .set(let elements): try self.write(elements, asFrozen: false)
        case .frozenset(let elements): try self.write(elements, asFrozen: true)
        default: break
        }
    }

    private mutating func write(list: some Collection<PythonValue>) throws(PickleError) {
        self.emit(.emptyList)
        try self.write(list, inBatchesEndingWith: .appends) { output, element throws(PickleError) in
            try output.write(element)
        }
    }

    /// Writes the elements of a container 1,000 at a time, as Python does, so that the stack of a reader stays small.
    private mutating func write<Element>(
        _ elements: some Sequence<Element>,
        inBatchesEndingWith end: PickleOpcode,
        each write: (inout Self, Element) throws(PickleError) -> Void
    ) throws(PickleError) {
        var count = 0
        for element in elements {
            if count == 0 { self.emit(.mark) }
            try write(&self, element)
            count = (count + 1) % 1000
            if count == 0 { self.emit(end) }
        }
        if count > 0 { self.emit(end) }
    }

    private mutating func write(tuple: [PythonValue]) throws(PickleError) {
        guard !tuple.isEmpty else { return self.emit(.emptyTuple) }
        if tuple.count > 3 { self.emit(.mark) }
        for element in tuple { try self.write(element) }
        self.emit(tuple.count > 3 ? .tuple : [.tuple1, .tuple2, .tuple3][tuple.count - 1])
    }

    private mutating func write(dictionary: PythonDictionary) throws(PickleError) {
        self.emit(.emptyDict)
        var hasOtherKeys = false
        try self.write(dictionary, inBatchesEndingWith: .setItems) { output, pair throws(PickleError) in
            if case .text(let text) = pair.key {
                output.write(key: text)
            } else {
                hasOtherKeys = true
                try output.write(pair.key)
            }
            try output.write(pair.value)
        }
        if hasOtherKeys { try self.check(keys: dictionary.pairs.lazy.map(\.key)) }
    }

    private mutating func write(key text: String) {
        // Rows of a table have the same keys. A reader counts a long one as several values each time.
        let size = text.utf8.count
        guard self.depth > 1, size < 128 else { return self.write(text: text) }
        self.write(remembered: .text(text, size: size), if: text.utf8.allSatisfy { $0 < 0x80 }) { $0.write(text: text) }
    }

    private mutating func write(_ set: PythonSet, asFrozen isFrozen: Bool) throws(PickleError) {
        try self.check(keys: set)
        if self.isOld {
            self.write(name: isFrozen ? "frozenset" : "set", of: "__builtin__")
            try self.write(list: set)
            self.emit(.tuple1, .reduce)
        } else if isFrozen {
            self.emit(.mark)
            for element in set { try self.write(element) }
            self.emit(.frozenSet)
        } else {
            self.emit(.emptySet)
            try self.write(set, inBatchesEndingWith: .addItems) { output, element throws(PickleError) in
                try output.write(element)
            }
        }
    }

    private func check(keys: some Collection<PythonValue>) throws(PickleError) {
        // In Python, `True` and `1.0` are the key `1`.
        var numbers: [Int: PythonValue] = [:]
        for key in keys {
            try self.check(key: key)
            if case .int = key { continue }
            guard let number = key.bool.map({ $0 ? 1 : 0 }) ?? key.double.flatMap({ Int(exactly: $0) }) else {
                continue
            }
            guard numbers.updateValue(key, forKey: number) ?? key == key else { throw Self.equalKeys }
        }
        if !numbers.isEmpty, keys.contains(where: { $0.int.flatMap { numbers[$0] } != nil }) { throw Self.equalKeys }
    }

    private static let equalKeys = PickleError(.unsupportedValue, message: "two keys or elements are equal in Python")

    private func check(key: PythonValue) throws(PickleError) {
        guard key.isHashable else {
            throw PickleError(
                .unsupportedValue,
                message: "Python does not allow a \(key.typeName) as a key or element of a set"
            )
        }
    }
}

// MARK: - Dates and times

extension PickleOutput {
    private mutating func write(time value: PythonValue) {
        switch value {
        case .date(let date):
            self.write(name: "date", of: "datetime")
            self.write(bytes: Self.state(of: date))
            self.emit(.tuple1)
        case .time(let time):
            self.write(name: "time", of: "datetime")
            var state = Self.state(of: time)
            if self.marksFold(of: time) { state[0] |= 0x80 }
            self.write(bytes: state)
            self.write(zone: time.offset)
        case .datetime(let datetime):
            self.write(name: "datetime", of: "datetime")
            var state = Self.state(of: datetime.date) + Self.state(of: datetime.time)
            if self.marksFold(of: datetime.time) { state[2] |= 0x80 }
            self.write(bytes: state)
            if let zone = datetime.zone, !self.isOld {
                self.write(name: "ZoneInfo", of: "zoneinfo")
                self.write(text: zone)
                self.emit(.tuple1, .reduce, .tuple2)
            } else {
                self.write(zone: datetime.time.offset)
            }
        case .timedelta(let delta): return self.write(delta)
        default: return
        }
        self.emit(.reduce)
    }

    /// Whether the state says that a time is the second of two, which Python 2 would not understand.
    private func marksFold(of time: PythonTime) -> Bool { time.isFolded && !self.isOld }

    private static func state(of date: PythonDate) -> [UInt8] {
        [date.year >> 8, date.year, date.month, date.day].map(UInt8.init(truncatingIfNeeded:))
    }

    private static func state(of time: PythonTime) -> [UInt8] {
        let microsecond = time.microsecond
        return [time.hour, time.minute, time.second, microsecond >> 16, microsecond >> 8, microsecond]
            .map(UInt8.init(truncatingIfNeeded:))
    }

    /// Writes the offset, if there is one, and ends the arguments.
    private mutating func write(zone offset: PythonTimeDelta?) {
        guard let offset else { return self.emit(.tuple1) }
        self.write(name: "timezone", of: "datetime")
        self.write(offset)
        self.emit(.tuple1, .reduce, .tuple2)
    }

    private mutating func write(_ delta: PythonTimeDelta) {
        self.write(name: "timedelta", of: "datetime")
        for part in [delta.days, delta.seconds, delta.microseconds] { self.write(integer: part) }
        self.emit(.tuple3, .reduce)
    }
}

// MARK: - Bytes

extension PickleOutput {
    private mutating func emit(_ opcodes: PickleOpcode...) {
        for opcode in opcodes { self.bytes.append(opcode.rawValue) }
    }

    private mutating func write(number: UInt64, width: Int) {
        for index in 0..<width { self.bytes.append(UInt8(truncatingIfNeeded: number >> UInt64(index * 8))) }
    }

    private mutating func write(integer value: Int) {
        let number = UInt64(bitPattern: Int64(value))
        switch value {
        case 0..<0x100:
            self.emit(.binInt1)
            self.write(number: number, width: 1)
        case 0..<0x1_0000:
            self.emit(.binInt2)
            self.write(number: number, width: 2)
        case Int(Int32.min)...Int(Int32.max):
            self.emit(.binInt)
            self.write(number: number, width: 4)
        default:
            // As few bytes as hold the number and its sign.
            let bits = 65 - (value < 0 ? ~value : value).leadingZeroBitCount
            let width = (bits + 7) / 8
            self.emit(.long1)
            self.write(number: UInt64(width), width: 1)
            self.write(number: number, width: width)
        }
    }

    private mutating func write(longInteger value: [UInt8]) {
        self.emit(value.count < 0x100 ? .long1 : .long4)
        self.write(number: UInt64(value.count), width: value.count < 0x100 ? 1 : 4)
        self.bytes += value
    }

    private mutating func write(text: String) {
        let count = text.utf8.count
        if count < 0x100, !self.isOld {
            self.emit(.shortBinUnicode)
            self.write(number: UInt64(count), width: 1)
        } else {
            self.emit(count <= UInt32.max ? .binUnicode : .binUnicode8)
            self.write(number: UInt64(count), width: count <= UInt32.max ? 4 : 8)
        }
        self.bytes += text.utf8
    }

    private mutating func write(bytes value: [UInt8]) {
        guard !self.isOld else { return self.write(oldBytes: value) }
        if value.count < 0x100 {
            self.emit(.shortBinBytes)
            self.write(number: UInt64(value.count), width: 1)
        } else {
            self.emit(value.count <= UInt32.max ? .binBytes : .binBytes8)
            self.write(number: UInt64(value.count), width: value.count <= UInt32.max ? 4 : 8)
        }
        self.bytes += value
    }

    /// Writes bytes as the Latin-1 text that has them, because Python 2 and 3 disagree about all other ways.
    private mutating func write(oldBytes value: [UInt8]) {
        self.write(name: "encode", of: "_codecs")
        self.write(text: String(String.UnicodeScalarView(value.map { Unicode.Scalar($0) })))
        self.write(text: "latin1")
        self.emit(.tuple2, .reduce)
    }

    /// Writes the name of a type or function.
    private mutating func write(name: String, of module: String) {
        self.write(remembered: .name(name, module: module)) { output in
            if output.isOld {
                output.emit(.global)
                output.bytes += "\(module)\n\(name)\n".utf8
            } else {
                output.write(text: module)
                output.write(text: name)
                output.emit(.stackGlobal)
            }
        }
    }

    /// Writes something for the first time, and later refers to it.
    private mutating func write(
        remembered key: Remembered,
        if isKept: @autoclosure () -> Bool = true,
        first: (inout Self) -> Void
    ) {
        if let index = self.memo[key] {
            self.emit(.binGet)
            self.bytes.append(index)
            return
        }
        first(&self)
        guard let index = UInt8(exactly: self.memo.count), isKept() else { return }
        self.memo[key] = index
        if self.isOld {
            self.emit(.binPut)
            self.bytes.append(index)
        } else {
            self.emit(.memoize)
        }
    }
}
