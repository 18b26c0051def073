// SPDX-License-Identifier: Apache-2.0

#if Macros
import SwiftSyntax

/// The effect of a function's attribute on a macro that moves the body of the function.
enum AttributeKind {
    /// `@Locked` or `@Cached`.
    case ours
    /// An attribute that the moved body needs too, such as `@available` or a global actor.
    case shared
    /// An attribute that concerns only the callers of the function, such as `@discardableResult`.
    case outside
    /// An attribute that copies the body into other modules, where private functions cannot be called.
    case inlined
    /// An attribute that Swift does not define, and that can be a macro that replaces the body.
    case unknown

    private static let sharedNames: Set = [
        "available", "concurrent", "diagnose", "execution", "preconcurrency", "safe", "unsafe", "Sendable",
        "_disfavoredOverload", "_spi", "_unavailableFromAsync",
    ]
    private static let inlinedNames: Set = ["backDeployed", "inlinable", "_alwaysEmitIntoClient", "_transparent"]
    private static let outsideNames: Set = [
        "abi", "c", "cdecl", "derivative", "differentiable", "discardableResult", "export", "IBAction", "IBSegueAction",
        "inline", "nonobjc", "objc", "section", "specialized", "transpose", "usableFromInline", "used",
        "warn_unqualified_access",
    ]

    /// Attributes of types that add no attributes to functions: those of Swift, and macros of its own libraries.
    private static let typeNames: Set = [
        "DebugDescription", "Model", "Observable", "Suite", "dynamicCallable", "dynamicMemberLookup", "frozen",
        "globalActor", "main", "objcMembers", "propertyWrapper", "resultBuilder", "unchecked",
    ]

    /// Returns whether an attribute of a type can add a macro to the functions of the type.
    static func mayReachMembers(_ name: String) -> Bool {
        AttributeKind(name) == .unknown && !self.typeNames.contains(name)
    }

    /// Determines the kind from the name of the attribute.
    ///
    /// Names that end with `Actor` are treated as global actors.
    init(_ name: String) {
        switch name {
        case "Locked", "Cached": self = .ours
        case let name where Self.sharedNames.contains(name) || name.hasSuffix("Actor"): self = .shared
        case let name where Self.inlinedNames.contains(name): self = .inlined
        case let name where Self.outsideNames.contains(name) || name.hasPrefix("_"): self = .outside
        default: self = .unknown
        }
    }
}

extension AttributeSyntax {
    /// The name without the module, such as `Locked`.
    var name: String {
        if let member = self.attributeName.as(MemberTypeSyntax.self) { return member.name.text }
        return self.attributeName.as(IdentifierTypeSyntax.self)?.name.text ?? self.attributeName.trimmedDescription
    }

    var kind: AttributeKind { AttributeKind(self.name) }
}

extension AttributeListSyntax.Element {
    /// The attributes of this element: a single one, or those in all branches of an `#if`.
    var attributes: [AttributeSyntax] {
        if case .attribute(let attribute) = self { return [attribute] }
        guard case .ifConfigDecl(let condition) = self else { return [] }
        return condition.clauses.flatMap { clause in
            guard case .attributes(let list)? = clause.elements else { return [AttributeSyntax]() }
            return list.flatMap(\.attributes)
        }
    }
}

extension AttributeListSyntax {
    /// The attributes that the function with the moved body needs.
    var keptByMovedBody: AttributeListSyntax {
        let kept = self.filter { element in element.attributes.allSatisfy { $0.kind == .shared } }
        return AttributeListSyntax(kept.map { $0.trimmed.with(\.trailingTrivia, .newline) })
    }
}

extension DeclModifierListSyntax {
    /// The modifiers of the function with the moved body.
    var keptByMovedBody: DeclModifierListSyntax {
        let kept = self.filter { ["nonisolated", "static", "class"].contains($0.name.text) }.map { modifier in
            var modifier = modifier.trimmed
            if modifier.name.text == "class" { modifier.name = .keyword(.static) }
            return modifier.with(\.trailingTrivia, .space)
        }
        return DeclModifierListSyntax([DeclModifierSyntax(name: .keyword(.private, trailingTrivia: .space))] + kept)
    }

    /// The written access level followed by a space, or an empty string if there is none.
    var access: String {
        let levels = ["public", "package", "internal", "fileprivate", "private"]
        let words = self.filter { $0.detail == nil }.map(\.name.text)
        if words.contains("open") { return "public " }
        return words.first(where: levels.contains).map { "\($0) " } ?? ""
    }
}
#endif
