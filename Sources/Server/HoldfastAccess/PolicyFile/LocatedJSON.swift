// SPDX-License-Identifier: Apache-2.0

/// A JSON value that knows its line, for messages about a file that people write.
struct LocatedJSON: Sendable {
    indirect enum Value: Sendable {
        case null
        case bool(Bool)
        case number(String)
        case string(String)
        case list([LocatedJSON])
        case object([Member])
    }

    struct Member: Sendable {
        let name: String
        let line: Int
        let value: LocatedJSON
    }

    let value: Value
    /// The line on which the value begins, from 1; 0 in a value that was not read.
    let line: Int

    init(_ value: Value, line: Int = 0) {
        self.value = value
        self.line = line
    }

    /// Reads a text that is one JSON value.
    ///
    /// - Parameter bytes: The text in UTF-8, with or without a byte order mark.
    /// - Throws: ``AccessPolicyError`` with the line and the cause.
    init(reading bytes: [UInt8]) throws(AccessPolicyError) {
        if let line = Self.lineWithoutUTF8(in: bytes) {
            throw AccessPolicyError("there are characters that are not UTF-8; save the file as UTF-8", line: line)
        }
        var reader = JSONReader(bytes: bytes)
        self = try reader.document()
    }

    private static func lineWithoutUTF8(in bytes: [UInt8]) -> Int? {
        guard String(validating: bytes, as: UTF8.self) == nil else { return nil }
        let lines = bytes.split(separator: UInt8(ascii: "\n"), omittingEmptySubsequences: false)
        return (lines.firstIndex { String(validating: $0, as: UTF8.self) == nil } ?? 0) + 1
    }
}

extension LocatedJSON {
    /// The value as text, with a line for each element of what is too long for one line.
    ///
    /// - Parameter indent: The indentation of the line on which the value begins.
    /// - Returns: The text without a line break at its end.
    func text(indent: String = "") -> String {
        let inner = indent + "  "
        let (parts, brackets): ([String], (String, String)) =
            switch self.value {
            case .null: ([], ("null", ""))
            case .bool(let value): ([], ("\(value)", ""))
            case .number(let number): ([], (number, ""))
            case .string(let text): ([], (Self.quoted(text), ""))
            case .list(let elements): (elements.map { $0.text(indent: inner) }, ("[", "]"))
            case .object(let members):
                (members.map { "\(Self.quoted($0.name)): \($0.value.text(indent: inner))" }, ("{", "}"))
            }
        let line = brackets.0 + parts.joined(separator: ", ") + brackets.1
        // Outermost members have lines of their own, so that a new client is a change of one place.
        if parts.isEmpty || !indent.isEmpty && line.utf8.count + indent.utf8.count <= 100 && !line.contains("\n") {
            return line
        }
        return "\(brackets.0)\n\(inner)\(parts.joined(separator: ",\n\(inner)"))\n\(indent)\(brackets.1)"
    }

    private static func quoted(_ text: String) -> String {
        var result = "\""
        for scalar in text.unicodeScalars {
            switch scalar {
            case "\"", "\\": result += "\\\(scalar)"
            case _ where scalar.value < 0x20 || (0x7F...0x9F).contains(scalar.value):
                let digits = String(scalar.value, radix: 16)
                result += "\\u" + String(repeating: "0", count: 4 - digits.count) + digits
            default: result.unicodeScalars.append(scalar)
            }
        }
        return result + "\""
    }
}
