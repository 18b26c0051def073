// SPDX-License-Identifier: Apache-2.0

#if Macros
import SwiftParser
import SwiftSyntax
import SwiftSyntaxBuilder

/// The key of a cached function, which is a string with parameters or the only parameter.
struct CachedKey {
    /// The parameters that are part of the key.
    private let parameters: [Parameter]
    /// The type of the key.
    private let type: String
    /// The expression that creates the key from the parameters.
    private let value: String
    /// Whether the key also contains values of the instance.
    private var usesSelf = false

    /// Reads the key from the attribute, or returns `nil` and adds an error if it is invalid.
    init?(of function: AttachedFunction, problems: inout Problems) {
        let ignored = Self.ignored(by: function, problems: &problems)
        let parameters = function.parameters.filter { parameter in !ignored.contains(parameter.name ?? "_") }
        guard let text = function.arguments.unlabelled else {
            self.init(onlyOneOf: parameters, of: function, problems: &problems)
            return
        }
        guard let literal = TemplateLiteral(text, for: function, problems: &problems) else { return nil }
        self.init(literal, parameters: parameters, problems: &problems)
    }

    /// Creates a key from a string.
    ///
    /// The string must contain each parameter. Otherwise calls with different arguments would share a result.
    private init?(_ literal: TemplateLiteral, parameters: [Parameter], problems: inout Problems) {
        let names = Set(literal.template.placeholders.map(\.name))
        let missing = parameters.filter { parameter in !names.contains(parameter.name ?? "_") }
        for parameter in missing {
            let name = parameter.name ?? "_"
            problems.add(
                """
                '\(name)' is not in the key, so calls that differ only in '\(name)' would share a result; add {\(name)} to \
                the key, or ignoring: ["\(name)"]
                """,
                at: parameter.syntax
            )
        }
        do {
            self.value = literal.swift(escaping: try literal.template.separators())
        } catch {
            literal.add(error, problems: &problems)
            return nil
        }
        guard missing.isEmpty else { return nil }
        self.parameters = parameters
        self.type = "String"
        self.usesSelf = literal.usesSelf
    }

    /// Creates a key from a parameter, which must be the only one.
    private init?(onlyOneOf parameters: [Parameter], of function: AttachedFunction, problems: inout Problems) {
        guard parameters.count == 1, let name = parameters[0].name else {
            let names = parameters.compactMap(\.name).map { "{\($0)}" }.joined(separator: "/")
            problems.add(
                "@Cached needs a key here, such as @Cached(\"\(names.isEmpty ? function.name : names)\", in: …)",
                at: function.attribute
            )
            return nil
        }
        self.parameters = parameters
        self.type = parameters[0].syntax.type.trimmedDescription
        self.value = name.asVariable
    }

    /// Returns the function that creates the key, for the new body and for users who remove or explain an entry.
    func declaration(for function: AttachedFunction) -> DeclSyntax {
        let isStatic = function.scope == .type || (function.scope == .instance && !self.usesSelf)
        let modifiers = [
            function.syntax.modifiers.access,
            // A key without values of the instance needs no access to the actor.
            self.usesSelf ? "" : "nonisolated ",
            isStatic ? "static " : "",
        ]
        let parameters = self.parameters.map { $0.syntax.with(\.trailingComma, nil).trimmedDescription }
        return """
            \(raw: modifiers.joined())func \(raw: function.name(suffix: "Key"))(\(raw: parameters.joined(separator: ", "))) \
            -> \(raw: self.type) {
                \(raw: self.value)
            }
            """
    }

    /// Returns the call of the key function for the new body.
    func call(in function: AttachedFunction) -> String {
        let receiver = function.scope == .file ? "" : self.usesSelf ? "self." : "Self."
        let arguments = self.parameters.map(\.argument).joined(separator: ", ")
        return "\(receiver)\(function.name(suffix: "Key"))(\(arguments))"
    }

    /// Returns the names of the parameters that are not part of the key.
    private static func ignored(by function: AttachedFunction, problems: inout Problems) -> Set<String> {
        var ignored: Set<String> = []
        for element in function.arguments.elements(of: "ignoring", problems: &problems) {
            let name = element.as(StringLiteralExprSyntax.self)?.representedLiteralValue
            if let name, function.parameters.contains(where: { $0.name == name }) {
                ignored.insert(name)
            } else {
                problems.add("'\(function.fullName)' has no parameter \(element.trimmedDescription)", at: element)
            }
        }
        return ignored
    }
}
#endif
