// SPDX-License-Identifier: Apache-2.0

import HoldfastSystem

// What a pickle does with named types: it calls them, makes instances and gives these their state. Each case builds the
// value that CPython would build, from arguments that are data.
extension PickleMachine {
    /// Calls a type or function with a tuple.
    mutating func call(_ callee: PickleItem, with tuple: PickleItem) throws(PickleError) -> PickleItem {
        let (type, arguments) = try self.type(callee, with: tuple)
        let count = self.objects.count(of: arguments)
        let first = self.objects.item(at: 0, of: arguments)
        let second = self.objects.item(at: 1, of: arguments)
        switch (type, count) {
        case (.datetime, 1...2): return try .value(.datetime(self.datetime(first, zone: second)))
        case (.date, 1): return try .value(.date(self.date(first)))
        case (.time, 1...2): return try .value(.time(self.time(first, zone: second)))
        case (.timedelta, 0...3): return try .value(.timedelta(self.timedelta(arguments)))
        case (.timezone, 1...2): return try self.timezone(first)
        case (.getattr(let name), _):
            guard count == 2, case .type(.zoneInfo)? = first, case .value(.text("_unpickle"))? = second else {
                throw PickleType.refusal(of: name)
            }
            return .type(.zoneInfo)
        case (.zoneInfo, 1...2), (.pytzZone, 1): return .namedZone(try self.text(first))
        case (.pytzZone, 4): return try self.timezone(second, unit: 1)
        case (.pytzOffset, 1): return try self.timezone(first, unit: 60)
        case (.decimal, 1): return try .value(.decimal(self.decimal(first)))
        case (.uuid, 1): return try .value(.uuid(self.uuid(first)))
        case (.orderedDict, 0), (.defaultDict, 0...1): return .object(try self.objects.create(.dictionary))
        case (.orderedDict, 1): return try self.dictionary(ofPairs: first)
        case (.set, 0...1): return try self.container(.set, of: first)
        case (.frozenset, 0...1): return try self.container(.frozenset, of: first)
        case (.bytes, 0), (.bytearray, 0): return .value(.bytes([]))
        case (.bytes, 1), (.bytearray, 1...2), (.encode, 1...2): return try .value(.bytes(self.bytes(first)))
        case (.reconstructor, 3):
            if let first, let second, let third = self.objects.item(at: 2, of: arguments) {
                return try self.reconstruct(first, base: second, state: third)
            }
        case (.added(let form), _): return try self.instance(form, with: arguments)
        default: break
        }
        throw self.unexpected(type)
    }

    /// Makes an instance of a type, which gets its state later.
    mutating func instance(of type: PickleItem, with tuple: PickleItem) throws(PickleError) -> PickleItem {
        let (type, arguments) = try self.type(type, with: tuple)
        switch (type, self.objects.count(of: arguments)) {
        case (.uuid, 0): return .object(try self.objects.create(.uuid))
        case (.added(let form), _): return try self.instance(form, with: arguments)
        default: throw self.unexpected(type)
        }
    }

    /// Makes an instance as protocols 0 and 1 do it: without arguments, or from the value of a type like `tuple`.
    private mutating func reconstruct(
        _ type: PickleItem,
        base: PickleItem,
        state: PickleItem
    ) throws(PickleError) -> PickleItem {
        switch (type, base) {
        case (_, .type(.object)): return try self.instance(of: type, with: .object(self.objects.create(.tuple)))
        case (.type(.added(.tuple)), .type(.factory)), (.type(.added(.argument)), .type(.factory)): return state
        default: throw self.unexpected(.reconstructor)
        }
    }

    private mutating func instance(_ form: PickleForm, with arguments: Int) throws(PickleError) -> PickleItem {
        switch form {
        case .tuple: return .object(arguments)
        case .attributes: return .object(try self.objects.create(.attributes))
        case .utc: return .timeZone(.zero)
        case .argument:
            guard self.objects.count(of: arguments) == 1, let only = self.objects.item(at: 0, of: arguments) else {
                throw self.damaged("a type of the form \"argument\" has \(self.objects.count(of: arguments)) arguments")
            }
            return only
        }
    }

    /// Gives an instance its attributes.
    mutating func setState(of item: PickleItem, to state: PickleItem) throws(PickleError) {
        guard case .object(let object) = item, [.uuid, .attributes].contains(self.objects.kind(of: object)) else {
            throw PickleError(.unsupportedValue, message: "the pickle gives attributes to a value that has none")
        }
        guard case .object(let attributes) = state else { throw self.damaged("the attributes are no dictionary") }
        switch self.objects.kind(of: attributes) {
        case .dictionary: try self.objects.append(itemsOf: attributes, to: object)
        case .tuple where self.objects.count(of: attributes) == 2:
            // The attributes of `__dict__` and those of `__slots__`, either of which can be missing.
            for index in 0...1 {
                guard case .object(let part)? = self.objects.item(at: index, of: attributes),
                    self.objects.kind(of: part) == .dictionary
                else { continue }
                try self.objects.append(itemsOf: part, to: object)
            }
        default: throw self.damaged("the attributes are no dictionary")
        }
    }

    private func type(_ item: PickleItem, with tuple: PickleItem) throws(PickleError) -> (PickleType, arguments: Int) {
        guard case .type(let type) = item, case .object(let arguments) = tuple,
            self.objects.kind(of: arguments) == .tuple
        else { throw self.damaged("the pickle calls something that is no type, or without a tuple") }
        return (type, arguments)
    }

    private func unexpected(_ type: PickleType) -> PickleError {
        self.damaged("the pickle has other arguments for \(type) than Python writes")
    }
}

// MARK: - Values from their arguments

extension PickleMachine {
    /// The bytes of an argument: bytes, a string of Python 2, or text in Latin-1.
    private mutating func bytes(_ item: PickleItem?) throws(PickleError) -> [UInt8] {
        switch item {
        case .value(.bytes(let bytes)): return bytes
        case .oldText(let text):
            try self.account(for: text)
            return Array(text.utf8)
        case .value(.text(let text)):
            try self.account(for: text)
            if let bytes = PickleText.latin1(text) { return bytes }
        default: break
        }
        throw self.damaged("an argument should be bytes")
    }

    private mutating func text(_ item: PickleItem?) throws(PickleError) -> String {
        switch item {
        case .value(.text(let text)), .oldText(let text):
            try self.account(for: text)
            return text
        default: throw self.damaged("an argument should be text")
        }
    }

    /// Limits the time that the same long text can cost again and again.
    private mutating func account(for text: String) throws(PickleError) {
        self.convertedBytes += text.utf8.count
        guard self.convertedBytes <= self.limits.bytes else {
            throw PickleError(
                .limitExceeded,
                message: "the pickle converts more than \(self.limits.bytes) bytes of text"
            )
        }
    }

    private mutating func date(_ item: PickleItem?) throws(PickleError) -> PythonDate {
        let state = try self.bytes(item)
        guard state.count == 4, let date = Self.date(state[...]) else { throw self.damaged("there is no such date") }
        return date
    }

    private static func date(_ state: ArraySlice<UInt8>) -> PythonDate? {
        let parts = state.map(Int.init)
        // The highest bit of the month belongs to the time.
        return PythonDate(year: parts[0] << 8 | parts[1], month: parts[2] & 0x7F, day: parts[3])
    }

    private mutating func time(_ item: PickleItem?, zone: PickleItem?) throws(PickleError) -> PythonTime {
        let state = try self.bytes(item)
        let offset = try self.offset(zone)
        guard state.count == 6, let time = Self.time(state[...], isFolded: state[0] >= 0x80, offset: offset) else {
            throw self.damaged("there is no such time")
        }
        return time
    }

    private static func time(_ state: ArraySlice<UInt8>, isFolded: Bool, offset: PythonTimeDelta?) -> PythonTime? {
        let parts = state.map(Int.init)
        return PythonTime(
            hour: parts[0] & 0x7F,
            minute: parts[1],
            second: parts[2],
            microsecond: parts[3] << 16 | parts[4] << 8 | parts[5],
            isFolded: isFolded,
            offset: offset
        )
    }

    private mutating func datetime(_ item: PickleItem?, zone: PickleItem?) throws(PickleError) -> PythonDateTime {
        if case .namedZone(let name)? = zone {
            guard let datetime = try self.datetime(item, zone: nil).localized(inZone: name) else {
                throw PickleError(.unsupportedValue, message: "a time zone of the pickle is unknown; install tzdata")
            }
            return datetime
        }
        let state = try self.bytes(item)
        let offset = try self.offset(zone)
        guard state.count == 10, let date = Self.date(state.prefix(4)),
            let time = Self.time(state.dropFirst(4), isFolded: state[2] >= 0x80, offset: offset)
        else { throw self.damaged("there is no such date and time") }
        return PythonDateTime(date: date, time: time)
    }

    /// The offset of a time zone from UTC, or `nil` if there is none.
    private func offset(_ zone: PickleItem?) throws(PickleError) -> PythonTimeDelta? {
        switch zone {
        case nil, .value(.none): return nil
        case .timeZone(let offset): return offset
        default: throw PickleError(.unsupportedValue, message: "a time zone of the pickle is no offset from UTC")
        }
    }

    private func timezone(_ item: PickleItem?) throws(PickleError) -> PickleItem {
        guard case .value(.timedelta(let offset))? = item, offset.isOffset else {
            throw self.damaged("the offset of a time zone is less than a day")
        }
        return .timeZone(offset)
    }

    /// A time zone whose offset is a number of units, each of some seconds.
    private func timezone(_ item: PickleItem?, unit: Int) throws(PickleError) -> PickleItem {
        guard case .value(.int(let count))? = item, count.magnitude < 86_400,
            let offset = PythonTimeDelta(seconds: count * unit)
        else { throw self.damaged("the offset of a time zone is less than a day") }
        return try self.timezone(.value(.timedelta(offset)))
    }

    private func timedelta(_ arguments: Int) throws(PickleError) -> PythonTimeDelta {
        var parts = [0, 0, 0]
        for index in 0..<self.objects.count(of: arguments) {
            guard case .value(.int(let part))? = self.objects.item(at: index, of: arguments) else {
                throw self.unexpected(.timedelta)
            }
            parts[index] = part
        }
        guard let result = PythonTimeDelta(days: parts[0], seconds: parts[1], microseconds: parts[2]) else {
            throw self.damaged("a timedelta has at most 999,999,999 days")
        }
        return result
    }

    private mutating func decimal(_ item: PickleItem?) throws(PickleError) -> PythonDecimal {
        guard let decimal = PythonDecimal(try self.text(item)) else { throw self.damaged("a Decimal is no number") }
        return decimal
    }

    private mutating func uuid(_ item: PickleItem?) throws(PickleError) -> UUID {
        guard let uuid = UUID(uuidString: try self.text(item)) else { throw self.damaged("a UUID is none") }
        return uuid
    }

    /// A container with the items of another one, which is a list if CPython has written it.
    private mutating func container(_ kind: PickleObjects.Kind, of source: PickleItem?) throws(PickleError)
        -> PickleItem
    {
        let object = try self.objects.create(kind)
        guard let source else { return .object(object) }
        guard case .object(let items) = source,
            [.list, .tuple, .set, .frozenset].contains(self.objects.kind(of: items))
        else { throw self.damaged("a set is made of something that is no list") }
        try self.objects.append(itemsOf: items, to: object)
        return .object(object)
    }

    /// A dictionary of a list of pairs, as Python 2 writes an `OrderedDict`.
    private mutating func dictionary(ofPairs source: PickleItem?) throws(PickleError) -> PickleItem {
        let result = try self.objects.create(.dictionary)
        guard case .object(let list)? = source, [.list, .tuple].contains(self.objects.kind(of: list)) else {
            throw self.unexpected(.orderedDict)
        }
        for item in self.objects.items(of: list) {
            guard case .object(let pair) = item, [.list, .tuple].contains(self.objects.kind(of: pair)),
                self.objects.count(of: pair) == 2
            else { throw self.unexpected(.orderedDict) }
            try self.objects.append(itemsOf: pair, to: result)
        }
        return .object(result)
    }
}
