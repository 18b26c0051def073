// SPDX-License-Identifier: Apache-2.0

import HoldfastSystem

/// A JSON value that knows its line, for messages about a file that people write.
///
/// `Codable` would accept a repeated member, and so drop a rule of access without a word.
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
}

extension LocatedJSON {
    private static let escaper = JSONEscaper { (0x7F...0x9F).contains($0.value) }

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
            case .string(let text): ([], (Self.escaper.quoted(text), ""))
            case .list(let elements): (elements.map { $0.text(indent: inner) }, ("[", "]"))
            case .object(let members):
                (members.map { "\(Self.escaper.quoted($0.name)): \($0.value.text(indent: inner))" }, ("{", "}"))
            }
        let line = brackets.0 + parts.joined(separator: ", ") + brackets.1
        // Outermost members have lines of their own, so that a new client changes only adjacent lines.
        if parts.isEmpty || !indent.isEmpty && line.utf8.count + indent.utf8.count <= 100 && !line.contains("\n") {
            return line
        }
        return "\(brackets.0)\n\(inner)\(parts.joined(separator: ",\n\(inner)"))\n\(indent)\(brackets.1)"
    }
}
