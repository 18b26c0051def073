// SPDX-License-Identifier: Apache-2.0

#if Macros
import SwiftSyntax
import SwiftSyntaxBuilder
import SwiftSyntaxMacros

/// The macro `@Cached`, which returns the cached result of a function and runs its body to load it.
///
/// ```swift
/// @Cached("product/{id}", in: \Shop.products)
/// func product(id: Int) async throws -> Product { BODY }
/// ```
/// becomes
/// ```swift
/// func product(id: Int) async throws -> Product {
///     try await CachedFunction("Shop.product(id: Int)", of: Self.self)
///         .value(for: Self.productKey(id: id), in: self.products) { try await self.productWithoutCache(id: id) }
/// }
///
/// private func productWithoutCache(id: Int) async throws -> Product { BODY }
/// nonisolated static func productKey(id: Int) -> String { "product/\(…id)" }
/// ```
enum CachedMacro: WrappingMacro {
    static func expand(_ function: AttachedFunction, problems: inout Problems) -> Expansion {
        self.checkResult(of: function, problems: &problems)
        let arguments = function.arguments
        let cache = arguments.labelled("in").map { function.service($0, problems: &problems) } ?? ""
        let tags = arguments.elements(of: "tags", problems: &problems)
            .compactMap { TemplateLiteral($0, for: function, problems: &problems) }
        guard let key = CachedKey(of: function, problems: &problems) else { return .unusable }

        let moved = function.name(suffix: "WithoutCache")
        let configure = arguments.labelled("timeToLive").map {
            " configure: { $0.timeToLive = \($0.trimmedDescription) }"
        }
        let type = function.scope == .file ? "" : ", of: Self.self"
        let tagList = tags.isEmpty ? "" : ", tags: [\(tags.map { $0.swift() }.joined(separator: ", "))]"
        return Expansion(
            body: """
                try await HoldfastMacros.CachedFunction(\(literal: function.identity)\(raw: type + tagList))
                .value(for: \(raw: key.call(in: function)), in: \(raw: cache)) {
                    try await \(raw: function.call(moved))
                }\(raw: configure ?? "")
                """,
            peers: [function.moved(to: moved), key.declaration(for: function)]
        )
    }

    /// Rejects functions whose result a cache cannot store.
    private static func checkResult(of function: AttachedFunction, problems: inout Problems) {
        if let generics = function.syntax.genericParameterClause {
            problems.add(
                "@Cached cannot be attached to a generic function: a cache has one type of values",
                at: generics
            )
        }
        let result = function.syntax.signature.returnClause?.type
        switch result?.trimmedDescription {
        case nil, "Void", "()", "Swift.Void":
            problems.add(
                "@Cached needs a function that returns a value",
                at: result.map(Syntax.init) ?? Syntax(function.syntax.name)
            )
        default:
            if let result, result.as(SomeOrAnyTypeSyntax.self)?.someOrAnySpecifier.tokenKind == .keyword(.some) {
                problems.add("@Cached needs a function that names the type of its result", at: result)
            }
        }
    }
}
#endif
