// SPDX-License-Identifier: Apache-2.0

#if Macros
import SwiftDiagnostics
import SwiftParser
import SwiftSyntax
import SwiftSyntaxMacroExpansion
import SwiftSyntaxMacros

@testable import HoldfastMacrosPlugin

/// The result of expanding the macros in a source text.
struct Expanded {
    /// The expanded text.
    let text: String
    /// The errors in the format `line:column: message`.
    let problems: [String]

    init(_ source: String) {
        let file = Parser.parse(source: source)
        let context = BasicMacroExpansionContext(
            sourceFiles: [file: .init(moduleName: "Shop", fullFilePath: "/shop/Shop.swift")]
        )
        let expanded = file.expand(macros: ["Locked": LockedMacro.self, "Cached": CachedMacro.self]) { node in
            BasicMacroExpansionContext(sharingWith: context, lexicalContext: node.allMacroLexicalContexts())
        }
        self.text = expanded.description
        self.problems = context.diagnostics.map { problem in
            let location = context.location(for: problem.position, anchoredAt: problem.node, fileName: "")
            return "\(location.line):\(location.column): \(problem.message)"
        }
    }
}
#endif
