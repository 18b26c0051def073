// SPDX-License-Identifier: Apache-2.0

#if Macros
import SwiftDiagnostics
import SwiftSyntax
import SwiftSyntaxBuilder
import SwiftSyntaxMacros

/// A macro that replaces the body of a function, and moves the written body to an additional function.
///
/// The written body moves to a function and not to a closure, so that it keeps the isolation of its actor and can
/// change the state of the actor.
///
/// The macro has two roles. The compiler expands the peer role of every attribute, but the body role of only the last
/// one, and reports no error for the others. Therefore the peer role reports all errors.
protocol WrappingMacro: BodyMacro, PeerMacro {
    /// Expands the macro for a function that meets the common requirements.
    ///
    /// - Parameters:
    ///   - function: The function.
    ///   - problems: Receives the errors. If there are any, the expansion is not used.
    /// - Returns: The new body and the additional functions.
    static func expand(_ function: AttachedFunction, problems: inout Problems) -> Expansion
}

/// The result of expanding a macro.
struct Expansion {
    /// The new body of the function.
    var body: CodeBlockItemSyntax
    /// The additional functions.
    var peers: [DeclSyntax]

    /// The expansion for a function with errors.
    ///
    /// Its body is valid for every result type, so that the compiler reports no errors besides those of the macro.
    static let unusable = Expansion(body: "Swift.fatalError()", peers: [])
}

extension WrappingMacro {
    /// The moved body keeps its line and column numbers.
    static var formatMode: FormatMode { .disabled }

    static func expansion(
        of node: AttributeSyntax,
        providingBodyFor declaration: some DeclSyntaxProtocol & WithOptionalCodeBlockSyntax,
        in context: some MacroExpansionContext
    ) throws -> [CodeBlockItemSyntax] {
        let expansion = try? Self.expand(node, attachedTo: declaration, in: context)
        return [(expansion ?? .unusable).body]
    }

    static func expansion(
        of node: AttributeSyntax,
        providingPeersOf declaration: some DeclSyntaxProtocol,
        in context: some MacroExpansionContext
    ) throws -> [DeclSyntax] {
        try Self.expand(node, attachedTo: declaration, in: context).peers
    }

    private static func expand(
        _ attribute: AttributeSyntax,
        attachedTo declaration: some DeclSyntaxProtocol,
        in context: some MacroExpansionContext
    ) throws -> Expansion {
        var problems = Problems()
        let function = AttachedFunction(declaration, attribute: attribute, in: context, problems: &problems)
        guard let function else { throw problems.error }
        FunctionRules.check(function, problems: &problems)
        let expansion = Self.expand(function, problems: &problems)
        guard problems.isEmpty else { throw problems.error }
        return expansion
    }
}
#endif
