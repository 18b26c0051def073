// SPDX-License-Identifier: Apache-2.0

#if Macros
import SwiftSyntax

/// The requirements for a function whose body runs in a closure that is passed to a service.
enum FunctionRules {
    static func check(_ function: AttachedFunction, problems: inout Problems) {
        self.checkAttributes(of: function, problems: &problems)
        self.checkType(of: function, problems: &problems)
        self.checkModifiers(of: function, problems: &problems)
        self.checkEffects(of: function, problems: &problems)
        for parameter in function.parameters { self.check(parameter, of: function, problems: &problems) }
    }

    /// Rejects other macros that can replace the body.
    ///
    /// The compiler uses the body of one macro and ignores the others without a warning, so the function would run
    /// without its lock. An attribute does not tell whether it is such a macro, so every attribute that Swift does not
    /// define is rejected.
    private static func checkAttributes(of function: AttachedFunction, problems: inout Problems) {
        let macro = "@\(function.attribute.name)"
        var others = function.syntax.attributes.flatMap(\.attributes)
        let own = others.firstIndex { $0.trimmedDescription == function.attribute.trimmedDescription }
        if let own { others.remove(at: own) }
        for (index, other) in others.enumerated() {
            switch other.kind {
            case .shared, .outside: break
            case .ours:
                // Both macros find the conflict. Only the first one reports it.
                guard index >= own ?? 0 else { continue }
                // The lock belongs inside the load, so that cached values are returned without the lock.
                let inner = other.name == "Cached" ? macro : "@\(other.name)"
                problems.add(
                    """
                    \(macro) and @\(other.name) cannot be attached to the same function, because Swift would ignore one of \
                    them; attach \(inner) to a second function that this one calls
                    """,
                    at: function.attribute
                )
            case .inlined:
                problems.add("\(macro) cannot be attached to a function with @\(other.name)", at: other)
            case .unknown:
                problems.add(
                    """
                    \(macro) and @\(other.name) cannot be attached to the same function, because Swift would ignore one of \
                    them if both replace the body; attach \(macro) to a second function that this one calls
                    """,
                    at: other
                )
            }
        }
    }

    /// Rejects functions to which a macro of their type can add a macro that replaces the body.
    ///
    /// The compiler does not show these added attributes to other macros, and uses their body. It does not add them in
    /// extensions.
    private static func checkType(of function: AttachedFunction, problems: inout Problems) {
        guard let other = function.typeAttributes.first(where: { AttributeKind.mayReachMembers($0.name) }) else {
            return
        }
        problems.add(
            """
            Swift would ignore @\(function.attribute.name) if @\(other.name) adds a macro to the functions of this type; \
            move the function to an extension
            """,
            at: function.attribute
        )
    }

    private static func checkModifiers(of function: AttachedFunction, problems: inout Problems) {
        let unsuitable: Set = ["mutating", "borrowing", "consuming", "__consuming", "distributed"]
        for modifier in function.syntax.modifiers where unsuitable.contains(modifier.name.text) {
            problems.add(
                "@\(function.attribute.name) cannot be attached to a \(modifier.name.text) function",
                at: modifier
            )
        }
    }

    private static func checkEffects(of function: AttachedFunction, problems: inout Problems) {
        let effects = function.syntax.signature.effectSpecifiers
        let throwing = effects?.throwsClause
        if let type = throwing?.type {
            problems.add(
                "@\(function.attribute.name) needs a function that throws any error, because the lock or the cache may fail",
                at: type
            )
        } else if effects?.asyncSpecifier == nil || throwing?.throwsSpecifier.tokenKind != .keyword(.throws) {
            problems.add(
                "@\(function.attribute.name) needs an 'async throws' function",
                at: function.syntax.signature.parameterClause.rightParen
            )
        }
    }

    private static func check(_ parameter: Parameter, of function: AttachedFunction, problems: inout Problems) {
        let macro = "@\(function.attribute.name)"
        let name = parameter.name ?? "_"
        if parameter.name == nil {
            problems.add("\(macro) cannot pass on a parameter without a name", at: parameter.syntax)
        }
        if parameter.syntax.ellipsis != nil {
            problems.add(
                "\(macro) cannot pass on variadic arguments; make '\(name)' an array",
                at: parameter.syntax.type
            )
        }
        var type = parameter.syntax.type
        var isEscaping = false
        if let attributed = type.as(AttributedTypeSyntax.self) {
            for case .simpleTypeSpecifier(let specifier) in attributed.specifiers {
                problems.add(
                    "\(macro) cannot pass on the \(specifier.specifier.text) parameter '\(name)'",
                    at: specifier
                )
            }
            let attributes = attributed.attributes.flatMap(\.attributes).map(\.name)
            isEscaping = attributes.contains("escaping")
            if attributes.contains("autoclosure") {
                problems.add("\(macro) cannot pass on the autoclosure '\(name)'", at: attributed)
                return
            }
            type = attributed.baseType
        }
        if type.is(FunctionTypeSyntax.self), !isEscaping {
            problems.add(
                "\(macro) passes '\(name)' to a closure that escapes; declare it @escaping @Sendable",
                at: parameter.syntax.type
            )
        }
    }
}
#endif
