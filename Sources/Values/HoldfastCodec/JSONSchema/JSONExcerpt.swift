// SPDX-License-Identifier: Apache-2.0

import HoldfastSystem

/// Short parts of documents for messages.
enum JSONExcerpt {
    /// The most characters of a value in a message.
    static let maximumLength = 32
    /// The most characters of a property's name in a pointer.
    static let maximumNameLength = 64
    /// The most characters of a pointer.
    static let maximumPointerLength = 500

    /// The start of a string, in which control characters and other invisible ones are written as escapes.
    static func shortened(_ text: some StringProtocol, to length: Int = Self.maximumLength) -> String {
        var result = ""
        for scalar in text.unicodeScalars.prefix(length) {
            if !TerminalText.isUnsafe(scalar) {
                result.unicodeScalars.append(scalar)
            } else {
                result +=
                    scalar.value > 0xffff ? "\\u{\(String(scalar.value, radix: 16))}" : JSONEscaper.escape(of: scalar)
            }
        }
        return text.unicodeScalars.dropFirst(length).isEmpty ? result : result + "…"
    }

    /// A URI of a schema in quotes, long enough to tell from others, which differ at their ends.
    static func uri(_ text: String) -> String { "\"\(self.shortened(text, to: self.maximumPointerLength))\"" }

    /// A property's name in a JSON Pointer.
    static func pointerToken(of name: String) -> String {
        var token = ""
        for character in self.shortened(name, to: self.maximumNameLength).unicodeScalars {
            switch character {
            case "~": token += "~0"
            case "/": token += "~1"
            default: token.unicodeScalars.append(character)
            }
        }
        return token
    }

    /// A JSON Pointer without its end if it is very long.
    static func pointer(_ pointer: String) -> String {
        pointer.utf8.count > self.maximumPointerLength ? "\(pointer.prefix(self.maximumPointerLength))…" : pointer
    }

    /// A string in quotation marks.
    static func quoted(_ text: some StringProtocol) -> String { "\"\(self.shortened(text))\"" }

    /// A value as a message names it: a short form of strings and numbers, and the kind of arrays and objects.
    static func value(at index: Int, in view: JSONView) -> String {
        let entry = view[index]
        switch entry.kind {
        case .null: return "null"
        case .no: return "false"
        case .yes: return "true"
        case .number, .string:
            // A code point has four bytes at most.
            let content = view.content(of: entry)
            let start = String(decoding: content.prefix(4 * self.maximumLength + 4), as: UTF8.self)
            return entry.kind == .string ? self.quoted(start) : self.shortened(start)
        case .array: return "the array"
        case .object: return "the object"
        }
    }
}

extension JSONView {
    /// The JSON Pointer of a value, or of the property that a name belongs to.
    ///
    /// Searched from the start of the document, which only messages need.
    func pointer(to target: Int) -> String {
        var pointer = ""
        var index = 0
        while index < target {
            let isObject = self[index].kind == .object
            guard isObject || self[index].kind == .array else { break }
            var (child, position) = (index + 1, 0)
            while true {
                let value = isObject ? child + 1 : child
                if target < Int(self[value].next) {
                    pointer += "/"
                    pointer += isObject ? JSONExcerpt.pointerToken(of: self.string(at: child)) : "\(position)"
                    if target == child { return pointer }
                    index = value
                    break
                }
                child = Int(self[value].next)
                position += 1
            }
        }
        return pointer
    }
}
