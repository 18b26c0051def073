// SPDX-License-Identifier: Apache-2.0

import HoldfastSystem

extension PythonValue: CustomStringConvertible {
    /// The value as one line that reads like JSON, for people and not for programs.
    ///
    /// What JSON does not have looks as in Python: `(1, 2)`, `b"\x00"`, `Decimal("1.50")`. Control characters and others
    /// that a terminal does not print are escaped.
    public var description: String { self.description(maximumLength: .max) }

    /// Returns the beginning of the description.
    ///
    /// - Parameter length: After how many bytes of text the rest is replaced by `…`.
    /// - Returns: One line.
    public func description(maximumLength length: Int) -> String {
        var printer = PythonValuePrinter(limit: length)
        printer.write(self)
        return printer.text
    }
}

/// Prints a value until the text is long enough.
struct PythonValuePrinter {
    /// The text until now.
    private(set) var text = ""
    private let limit: Int
    private var isFull = false

    /// Creates a printer that stops after a number of bytes.
    init(limit: Int) {
        self.limit = limit
    }

    /// Prints a value.
    mutating func write(_ value: PythonValue) {
        guard !self.isFull else { return }
        switch value {
        case .none: self.append("null")
        case .bool(let value): self.append(value ? "true" : "false")
        case .int(let value): self.append("\(value)")
        case .largeInt(let value): self.append(value.description)
        case .float(let value): self.append("\(value)")
        case .text(let value): self.write(quoted: value)
        case .bytes(let value): self.write(bytes: value)
        case .list(let elements): self.write(elements, between: "[", and: "]")
        case .tuple(let elements): self.write(elements, between: "(", and: elements.count == 1 ? ",)" : ")")
        case .dictionary(let pairs): self.write(pairs)
        case .set(let elements): self.write(elements, between: "set(", and: ")")
        case .frozenset(let elements): self.write(elements, between: "frozenset(", and: ")")
        case .datetime, .date, .time, .timedelta, .decimal, .uuid: self.write(scalar: value)
        }
    }

    private mutating func write(scalar value: PythonValue) {
        let content =
            switch value {
            case .datetime(let value): value.description
            case .date(let value): value.description
            case .time(let value): value.description
            case .timedelta(let value): value.description
            case .decimal(let value): value.description
            case .uuid(let value): value.uuidString.lowercased()
            default: ""
            }
        self.append("\(value.typeName)(\"\(content)\")")
    }

    private mutating func write(_ elements: some Sequence<PythonValue>, between start: String, and end: String) {
        self.append(start)
        var isFirst = true
        for element in elements where !self.isFull {
            if !isFirst { self.append(", ") }
            isFirst = false
            self.write(element)
        }
        self.append(end)
    }

    private mutating func write(_ dictionary: PythonDictionary) {
        self.append("{")
        var isFirst = true
        for (key, value) in dictionary where !self.isFull {
            if !isFirst { self.append(", ") }
            isFirst = false
            self.write(key)
            self.append(": ")
            self.write(value)
        }
        self.append("}")
    }

    /// Prints a string between quotation marks.
    mutating func write(quoted value: String) {
        self.append("\"")
        self.write(unquoted: value)
        self.append("\"")
    }

    /// Prints a string with escaped characters where a terminal would not show them.
    mutating func write(unquoted value: String) {
        for character in value.unicodeScalars {
            guard !self.isFull else { return }
            switch character {
            case "\"": self.append("\\\"")
            case "\\": self.append("\\\\")
            case "\n": self.append("\\n")
            case "\r": self.append("\\r")
            case "\t": self.append("\\t")
            case _ where Self.isPrintable(character): self.append(character)
            case _: self.append("\\u{\(String(character.value, radix: 16))}")
            }
        }
    }

    private mutating func write(bytes: [UInt8]) {
        self.append("b\"")
        for byte in bytes {
            guard !self.isFull else { return }
            switch byte {
            case UInt8(ascii: "\""): self.append("\\\"")
            case UInt8(ascii: "\\"): self.append("\\\\")
            case 0x20..<0x7F: self.append(Unicode.Scalar(byte))
            case _: self.append((byte < 16 ? "\\x0" : "\\x") + String(byte, radix: 16))
            }
        }
        self.append("\"")
    }

    private mutating func append(_ part: String) {
        guard !self.isFull else { return }
        self.text += part
        self.endIfFull()
    }

    private mutating func append(_ character: Unicode.Scalar) {
        self.text.unicodeScalars.append(character)
        self.endIfFull()
    }

    private mutating func endIfFull() {
        guard self.text.utf8.count > self.limit else { return }
        self.isFull = true
        self.text += "…"
    }

    /// Whether a terminal shows the character and nothing else happens.
    private static func isPrintable(_ character: Unicode.Scalar) -> Bool {
        switch character.properties.generalCategory {
        case .control, .format, .surrogate, .privateUse, .unassigned, .lineSeparator, .paragraphSeparator: false
        default: true
        }
    }
}
