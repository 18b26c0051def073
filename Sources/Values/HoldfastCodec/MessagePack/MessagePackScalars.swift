// SPDX-License-Identifier: Apache-2.0

internal import HoldfastSystem
internal import HoldfastTiers

extension MessagePackOutput {
    func writeNil() { self.bytes.write(byte: MessagePackFormat.null) }

    /// Writes a value of any type.
    @inline(__always)
    func write<Value: Encodable>(_ value: Value) throws {
        if let text = sameValue(value, as: String.self) {
            self.bytes.write(text: text)
        } else if let integer = sameValue(value, as: Int.self) {
            self.bytes.write(signed: Int64(integer))
        } else if let number = sameValue(value, as: Double.self) {
            self.write(double: number)
        } else if let truth = sameValue(value, as: Bool.self) {
            self.bytes.write(byte: truth ? MessagePackFormat.yes : MessagePackFormat.no)
        } else if let number = sameValue(value, as: Float.self) {
            if self.options.isForPython { return self.write(double: number.decimalDouble) }
            self.bytes.write(MessagePackFormat.float32, number: number.bitPattern)
        } else if let integer = sameValue(value, as: Int64.self) {
            self.bytes.write(signed: integer)
        } else if let integer = sameValue(value, as: Int32.self) {
            self.bytes.write(signed: Int64(integer))
        } else if let integer = sameValue(value, as: Int16.self) {
            self.bytes.write(signed: Int64(integer))
        } else if let integer = sameValue(value, as: Int8.self) {
            self.bytes.write(signed: Int64(integer))
        } else if let integer = sameValue(value, as: UInt.self) {
            self.bytes.write(unsigned: UInt64(integer))
        } else if let integer = sameValue(value, as: UInt64.self) {
            self.bytes.write(unsigned: integer)
        } else if let integer = sameValue(value, as: UInt32.self) {
            self.bytes.write(unsigned: UInt64(integer))
        } else if let integer = sameValue(value, as: UInt16.self) {
            self.bytes.write(unsigned: UInt64(integer))
        } else if let integer = sameValue(value, as: UInt8.self) {
            self.bytes.write(unsigned: UInt64(integer))
        } else {
            try self.write(other: value)
        }
    }

    private func write(double number: Double) {
        if self.options.shortensFloats, Double(Float(number)) == number {
            self.bytes.write(MessagePackFormat.float32, number: Float(number).bitPattern)
        } else {
            self.bytes.write(MessagePackFormat.float64, number: number.bitPattern)
        }
    }

    /// Writes a value of a type with a form of its own in MessagePack, or of any other type.
    @inline(never)
    private func write<Value: Encodable>(other value: Value) throws {
        if let bytes = sameValue(value, as: [UInt8].self) {
            bytes.withUnsafeBytes { self.bytes.write(binary: $0) }
        } else if let data = sameValue(value, as: Data.self) {
            data.withUnsafeBytes { self.bytes.write(binary: $0) }
        } else if let numbers = sameValue(value, as: [Int].self) {
            try self.write(list: numbers) { $0.bytes.write(signed: Int64($1)) }
        } else if let numbers = sameValue(value, as: [Double].self) {
            try self.write(list: numbers) { $0.write(double: $1) }
        } else if let strings = sameValue(value, as: [String].self) {
            try self.write(list: strings) { $0.bytes.write(text: $1) }
        } else if let date = sameValue(value, as: Date.self) {
            try self.write(date: date)
        } else if let url = sameValue(value, as: URL.self) {
            self.bytes.write(text: url.absoluteString)
        } else if let decimal = sameValue(value, as: Decimal.self) {
            guard !decimal.isNaN else { throw self.refusal(of: decimal, "The decimal is no number.") }
            self.bytes.write(text: decimal.description)
        } else if let integer = sameValue(value, as: Int128.self) {
            self.write(wide: integer)
        } else if let integer = sameValue(value, as: UInt128.self) {
            self.write(wide: integer)
        } else if let python = sameValue(value, as: PythonValue.self) {
            try self.write(python: python)
        } else if try !self.options.isForPython || !self.write(forPython: value) {
            try self.encode(nested: value)
        }
    }

    @inline(__always)
    private func write<Element>(list: [Element], _ write: (MessagePackOutput, Element) -> Void) throws {
        try self.checkDepth(of: list)
        let start = self.bytes.count
        self.bytes.write(byte: 0)
        self.bytes.finishHeader(at: start, fixed: MessagePackFormat.fixedArray, count: list.count)
        for element in list { write(self, element) }
    }

    /// Writes an integer that may be too large for MessagePack, as decimal text in that case.
    private func write(wide integer: some FixedWidthInteger) {
        if let small = Int64(exactly: integer) {
            self.bytes.write(signed: small)
        } else if let small = UInt64(exactly: integer) {
            self.bytes.write(unsigned: small)
        } else {
            self.bytes.write(text: "\(integer)")
        }
    }

    private func write(date: Date) throws {
        let seconds = date.timeIntervalSince1970
        switch self.options.dateEncoding {
        case .timestamp:
            if let timestamp = MessagePackTimestamp(exactly: date) { return self.bytes.write(timestamp) }
        case .secondsSince1970:
            if seconds.isFinite { return self.write(double: seconds) }
        case .iso8601:
            if let text = date.exactISO8601 { return self.bytes.write(text: text) }
        }
        // The error has a number, since Foundation cannot print every date.
        throw self.refusal(of: seconds, "The date is too far away or too precise for its form, or is no number.")
    }
}
