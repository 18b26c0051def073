// SPDX-License-Identifier: Apache-2.0

#if Macros
/// A string with the names of parameters in braces, such as `orders/{order.id}`.
struct KeyTemplate: Equatable {
    enum Part: Equatable {
        case text(String)
        case value(Placeholder)
    }

    /// A parameter or a member of a parameter.
    struct Placeholder: Equatable {
        /// The text between the braces, such as `order.id`.
        var path: String
        /// The position of the opening brace in UTF-8 bytes from the beginning of the template.
        var offset: Int

        /// The name of the parameter.
        var name: String { String(self.path.prefix { $0 != "." }) }
        /// The members after the name, each with a leading dot.
        var members: String { String(self.path.drop { $0 != "." }) }
    }

    /// An error in a template.
    struct Problem: Error, Equatable {
        var message: String
        /// The position in UTF-8 bytes from the beginning of the template.
        var offset: Int
    }

    private(set) var parts: [Part] = []

    var placeholders: [Placeholder] {
        self.parts.compactMap { part in
            guard case .value(let placeholder) = part else { return nil }
            return placeholder
        }
    }

    /// Parses a template.
    init(_ template: String) throws(Problem) {
        guard !template.isEmpty else { throw Problem(message: "the text is empty", offset: 0) }
        var rest = template[...]
        while let brace = rest.firstIndex(where: { $0 == "{" || $0 == "}" }) {
            let offset = template.utf8.distance(from: template.startIndex, to: brace)
            if brace > rest.startIndex { self.parts.append(.text(String(rest[..<brace]))) }
            guard rest[brace] == "{" else { throw Problem(message: "this '}' has no '{' before it", offset: offset) }
            let inside = rest[rest.index(after: brace)...]
            guard let end = inside.firstIndex(where: { $0 == "{" || $0 == "}" }), inside[end] == "}" else {
                throw Problem(message: "this '{' has no '}' after it", offset: offset)
            }
            let path = String(inside[..<end])
            guard Self.isPath(path) else {
                let message = path.isEmpty ? "'{}' names no parameter" : "'\(path)' is not the name of a parameter"
                throw Problem(message: message, offset: offset)
            }
            self.parts.append(.value(Placeholder(path: path, offset: offset)))
            rest = inside[inside.index(after: end)...]
        }
        if !rest.isEmpty { self.parts.append(.text(String(rest))) }
    }

    /// Returns the characters that separate the values: those between placeholders that are not letters or digits.
    ///
    /// They are escaped in values, so that different values always result in different strings.
    ///
    /// - Throws: ``Problem`` if there is no such character between two placeholders.
    func separators() throws(Problem) -> String {
        var separators = ""
        var between: String?
        for part in self.parts {
            switch part {
            case .text(let text):
                // The text before the first placeholder separates no values.
                between? += text
            case .value(let placeholder):
                if let between {
                    let found = between.filter { $0.isASCII && !$0.isLetter && !$0.isNumber && $0 != "%" }
                    guard !found.isEmpty else {
                        let message = "a separator such as / is missing before {\(placeholder.path)}"
                        throw Problem(message: message, offset: placeholder.offset)
                    }
                    for character in found where !separators.contains(character) { separators.append(character) }
                }
                between = ""
            }
        }
        return separators
    }

    /// Returns whether a string consists of one or more names with dots between them.
    private static func isPath(_ text: String) -> Bool {
        text.split(separator: ".", omittingEmptySubsequences: false).allSatisfy { name in
            guard let first = name.first, first.isLetter || first == "_" else { return false }
            return name.allSatisfy { $0.isLetter || $0.isNumber || $0 == "_" }
        }
    }
}
#endif
