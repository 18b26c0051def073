// SPDX-License-Identifier: Apache-2.0

#if Macros
import SwiftSyntax

/// The arguments of an attribute, whose types the compiler has already checked.
struct MacroArguments {
    private let list: [LabeledExprSyntax]

    init(of attribute: AttributeSyntax) {
        guard case .argumentList(let list)? = attribute.arguments else {
            self.list = []
            return
        }
        self.list = Array(list)
    }

    /// The first argument without a label, or `nil` if there is none.
    var unlabelled: ExprSyntax? { self.list.first { $0.label == nil }?.expression }

    /// Returns the argument with a label, or `nil` if there is none.
    func labelled(_ label: String) -> ExprSyntax? { self.list.first { $0.label?.text == label }?.expression }

    /// Returns the elements of an array literal, or an empty array if there is no such argument.
    func elements(of label: String, problems: inout Problems) -> [ExprSyntax] {
        guard let argument = self.labelled(label) else { return [] }
        guard let array = argument.as(ArrayExprSyntax.self) else {
            problems.add("'\(label)' must be an array literal", at: argument)
            return []
        }
        return array.elements.map(\.expression)
    }

    /// Returns the arguments with certain labels as they were written, each with a leading comma.
    func passedOn(_ labels: [String]) -> String {
        self.list.filter { argument in argument.label.map { labels.contains($0.text) } ?? false }
            .map { ", \($0.with(\.trailingComma, nil).trimmedDescription)" }
            .joined()
    }
}

extension AttachedFunction {
    var arguments: MacroArguments { MacroArguments(of: self.attribute) }

    /// Returns the expression by which the new body accesses a lock service or a cache.
    ///
    /// - Parameters:
    ///   - expression: A key path of the type that declares the function, or any other expression.
    ///   - problems: Receives an error if the function has no instance for the key path.
    /// - Returns: The expression.
    func service(_ expression: ExprSyntax, problems: inout Problems) -> String {
        guard let keyPath = expression.as(KeyPathExprSyntax.self) else { return expression.trimmedDescription }
        guard self.scope == .instance else {
            problems.add(
                "'\(self.fullName)' has no instance for this key path; use a static or global constant",
                at: expression
            )
            return ""
        }
        // The key path can begin with nested types, as in `\Shop.Orders.locks`. Names of types begin with an uppercase
        // letter.
        let names = keyPath.components.map(\.trimmedDescription)
        let members = names[
            (names.lastIndex { $0.drop { $0 == "." }.first?.isUppercase ?? false }.map { $0 + 1 } ?? 0)...
        ]
        return "self\(members.joined())"
    }
}
#endif
