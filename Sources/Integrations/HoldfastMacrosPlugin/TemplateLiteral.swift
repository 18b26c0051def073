// SPDX-License-Identifier: Apache-2.0

#if Macros
import SwiftParser
import SwiftSyntax

/// A template in an argument of a macro, whose placeholders are checked against the parameters of the function.
struct TemplateLiteral {
    let template: KeyTemplate
    private let literal: StringLiteralExprSyntax

    /// Reads a template, or returns `nil` and adds an error if it is invalid.
    init?(_ expression: ExprSyntax, for function: AttachedFunction, problems: inout Problems) {
        guard let literal = expression.as(StringLiteralExprSyntax.self), let text = literal.representedLiteralValue
        else {
            problems.add(
                "@\(function.attribute.name) needs a string literal here, with parameters in braces: \"name/{id}\"",
                at: expression
            )
            return nil
        }
        self.literal = literal
        do {
            self.template = try KeyTemplate(text)
        } catch {
            Self.add(error, in: literal, problems: &problems)
            return nil
        }
        var isValid = true
        for placeholder in self.template.placeholders {
            guard let message = Self.problem(with: placeholder, in: function) else { continue }
            Self.add(
                KeyTemplate.Problem(message: message, offset: placeholder.offset),
                in: literal,
                problems: &problems
            )
            isValid = false
        }
        guard isValid else { return nil }
    }

    /// Whether the template contains a value of `self`.
    var usesSelf: Bool { self.template.placeholders.contains { $0.name == "self" } }

    /// Adds an error at its position in the literal.
    func add(_ problem: KeyTemplate.Problem, problems: inout Problems) {
        Self.add(problem, in: self.literal, problems: &problems)
    }

    /// Returns the template as a Swift string literal that interpolates the values.
    ///
    /// - Parameter separators: The characters to escape in values.
    /// - Returns: The literal.
    func swift(escaping separators: String = "") -> String {
        let argument = separators.isEmpty ? "" : ", escaping: \"\(separators.escapedForLiteral)\""
        let parts = self.template.parts.map { part -> String in
            switch part {
            case .text(let text): return text.escapedForLiteral
            case .value(let placeholder):
                let value = placeholder.name == "self" ? "self" : placeholder.name.asVariable
                return "\\(HoldfastMacros.KeyText.of(\(value)\(placeholder.members)\(argument)))"
            }
        }
        return "\"\(parts.joined())\""
    }

    /// Returns the reason why a placeholder has no value in a function, or `nil` if it has one.
    private static func problem(with placeholder: KeyTemplate.Placeholder, in function: AttachedFunction) -> String? {
        if placeholder.name == "self" {
            if function.scope == .file { return "'\(function.fullName)' has no self" }
            return placeholder.members.isEmpty ? "'self' is not a key; name a member, such as {self.id}" : nil
        }
        let names = function.parameters.compactMap(\.name)
        if names.contains(placeholder.name) { return nil }
        let start = "'\(function.fullName)' has no parameter '\(placeholder.name)'"
        if let parameter = function.parameters.first(where: { $0.label == placeholder.name }), let name = parameter.name
        {
            return "\(start), which is the label of '\(name)'"
        }
        let list = names.map { "'\($0)'" }.joined(separator: ", ")
        return names.isEmpty ? "\(start); it has no parameters" : "\(start); it has \(list)"
    }

    private static func add(
        _ problem: KeyTemplate.Problem,
        in literal: StringLiteralExprSyntax,
        problems: inout Problems
    ) {
        // The offset is valid in the source only if the literal contains no escape sequences.
        guard literal.segments.count == 1, let segment = literal.segments.first,
            !segment.description.contains("\\")
        else { return problems.add(problem.message, at: literal) }
        problems.add(problem.message, at: segment, position: segment.position.advanced(by: problem.offset))
    }
}

extension String {
    /// The text with the escape sequences that a string literal requires.
    fileprivate var escapedForLiteral: String {
        self.unicodeScalars.map { scalar -> String in
            switch scalar {
            case "\\", "\"": "\\\(scalar)"
            case _ where scalar.value < 0x20: "\\u{\(String(scalar.value, radix: 16))}"
            default: String(scalar)
            }
        }.joined()
    }
}
#endif
