// SPDX-License-Identifier: Apache-2.0

internal import HoldfastCache

/// JSON as Python's `json` module reads and writes it: integers have any size, and `1.0` is not `1`.
package enum PythonJSON {
    private static let maximumDepth = 512

    /// Reads a document.
    ///
    /// A number with more digits than a `float` has becomes a decimal.
    ///
    /// - Throws: `DecodingError`, also for `NaN` and `Infinity`, which are no JSON.
    package static func read(_ bytes: [UInt8]) throws -> PythonValue {
        do {
            return try JSONDocument(bytes, maximumDepth: Self.maximumDepth).withView { try Self.value(at: 0, of: $0) }
        } catch let error as JSONSyntaxError {
            throw DecodingError.dataCorrupted(.init(codingPath: [], debugDescription: error.message))
        }
    }

    private static func value(at index: Int, of view: JSONView) throws -> PythonValue {
        switch view[index].kind {
        case .null: return .none
        case .no: return false
        case .yes: return true
        case .text: return .text(view.text(at: index))
        case .array: return .list(try view.children(of: index).map { try Self.value(at: $0, of: view) })
        case .object:
            let pairs = try view.children(of: index).map {
                (key: PythonValue.text(view.text(at: $0)), value: try Self.value(at: $0 + 1, of: view))
            }
            return .dictionary(PythonDictionary(pairs))
        case .number:
            guard let number = Self.number(view.content(of: view[index])) else {
                throw JSONSyntaxError(reason: "a number has too many digits", offset: Int(view[index].start))
            }
            return number
        }
    }

    private static func number(_ digits: UnsafeRawBufferPointer) -> PythonValue? {
        // Foundation writes a negative zero as `-0`.
        if digits.elementsEqual("-0".utf8) { return .float(-0.0) }
        guard digits.contains(where: { $0 == UInt8(ascii: ".") || $0 | 0x20 == UInt8(ascii: "e") }) else {
            return PythonValue(decimalDigits: digits)
        }
        let text = String(decoding: digits, as: UTF8.self)
        if let double = Double(text), double.isFinite,
            // Each number of 15 digits is the shortest form of its `Double`.
            (digits.count <= 15 && double.isNormal) || haveSameDigits(text, as: double.description)
        {
            return .float(double)
        }
        return PythonDecimal(text).map(PythonValue.decimal)
    }

    /// Writes a document.
    ///
    /// - Throws: `EncodingError` for a value that Python would read as another one, such as a tuple.
    package static func write(_ value: PythonValue) throws -> [UInt8] {
        var bytes: [UInt8] = []
        try Self.write(value, to: &bytes, depth: 0)
        return bytes
    }

    private static func write(_ value: PythonValue, to bytes: inout [UInt8], depth: Int) throws {
        guard depth < Self.maximumDepth else {
            throw EncodingError.refusing(PythonValue.self, because: "it is nested too deeply")
        }
        switch value {
        case .none: bytes += "null".utf8
        case .bool(let value): bytes += value.description.utf8
        case .int(let value): bytes += value.description.utf8
        case .float(let value) where value.isFinite: bytes += value.description.utf8
        case .text(let text): Self.write(text, to: &bytes)
        case .list(let elements):
            bytes.append(UInt8(ascii: "["))
            for (index, element) in elements.enumerated() {
                if index > 0 { bytes.append(UInt8(ascii: ",")) }
                try Self.write(element, to: &bytes, depth: depth + 1)
            }
            bytes.append(UInt8(ascii: "]"))
        case .dictionary(let pairs) where pairs.allSatisfy({ $0.key.text != nil }):
            bytes.append(UInt8(ascii: "{"))
            for (index, pair) in pairs.enumerated() {
                if index > 0 { bytes.append(UInt8(ascii: ",")) }
                Self.write(pair.key.plainText, to: &bytes)
                bytes.append(UInt8(ascii: ":"))
                try Self.write(pair.value, to: &bytes, depth: depth + 1)
            }
            bytes.append(UInt8(ascii: "}"))
        default:
            guard let digits = PythonIntegerText.django.encode(value) else {
                throw EncodingError.refusing(PythonValue.self, because: "JSON has no such \(value.typeName)")
            }
            bytes += digits
        }
    }

    private static func write(_ text: String, to bytes: inout [UInt8]) {
        bytes.append(UInt8(ascii: "\""))
        for byte in text.utf8 {
            switch byte {
            case UInt8(ascii: "\""), UInt8(ascii: "\\"): bytes += [UInt8(ascii: "\\"), byte]
            case UInt8(ascii: "\n"): bytes += "\\n".utf8
            case ..<0x20: bytes += "\\u00\(byte < 0x10 ? "0" : "")\(String(byte, radix: 16))".utf8
            default: bytes.append(byte)
            }
        }
        bytes.append(UInt8(ascii: "\""))
    }
}
