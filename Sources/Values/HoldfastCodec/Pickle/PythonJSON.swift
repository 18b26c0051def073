// SPDX-License-Identifier: Apache-2.0

import HoldfastSystem
internal import HoldfastTiers

/// JSON as Python's `json` module reads and writes it: integers have any size, and `1.0` is not `1`.
package enum PythonJSON {
    private static let maximumDepth = 512
    private static let escaper = JSONEscaper(shortForms: ["\n"])

    /// Reads a document.
    ///
    /// A number with more digits than a `float` has becomes a decimal.
    ///
    /// - Throws: `DecodingError`, also for `NaN` and `Infinity`, which are no JSON.
    package static func read(_ bytes: [UInt8]) throws -> PythonValue {
        let document: JSONDocument
        do { document = try JSONDocument(bytes, rules: JSONRules(maximumDepth: Self.maximumDepth)) } catch {
            throw Self.failure(error.message)
        }
        return try document.withView { try Self.value(at: 0, of: $0) }
    }

    private static func failure(_ message: String) -> DecodingError {
        .dataCorrupted(.init(codingPath: [], debugDescription: message))
    }

    private static func value(at index: Int, of view: JSONView) throws -> PythonValue {
        switch view[index].kind {
        case .null: return .none
        case .no: return false
        case .yes: return true
        case .string: return .text(view.string(at: index))
        case .array: return .list(try view.children(of: index).map { try Self.value(at: $0, of: view) })
        case .object:
            let pairs = try view.children(of: index).map {
                (key: PythonValue.text(view.string(at: $0)), value: try Self.value(at: $0 + 1, of: view))
            }
            return .dictionary(PythonDictionary(pairs))
        case .number:
            guard let number = Self.number(view.content(of: view[index])) else {
                throw Self.failure("a number has too many digits, at byte \(view[index].start)")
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
        return DecimalDigits.exactDouble(text).map(PythonValue.float) ?? PythonDecimal(text).map(PythonValue.decimal)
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
        case .text(let text): Self.escaper.write(text, to: &bytes)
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
                Self.escaper.write(pair.key.plainText, to: &bytes)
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
}
