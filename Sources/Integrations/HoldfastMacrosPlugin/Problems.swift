// SPDX-License-Identifier: Apache-2.0

#if Macros
import SwiftDiagnostics
import SwiftSyntax

/// The errors that a macro reports for one function.
struct Problems {
    /// The message of an error.
    private struct Message: DiagnosticMessage {
        let message: String
        let diagnosticID = MessageID(domain: "HoldfastMacros", id: "unsuitable")
        let severity = DiagnosticSeverity.error
    }

    private var diagnostics: [Diagnostic] = []

    var isEmpty: Bool { self.diagnostics.isEmpty }
    var error: DiagnosticsError { DiagnosticsError(diagnostics: self.diagnostics) }

    /// Adds an error.
    ///
    /// - Parameters:
    ///   - message: A description of the mistake and its correction.
    ///   - node: The syntax node to which the error belongs.
    ///   - position: The exact position, if it is not the beginning of the node.
    mutating func add(_ message: String, at node: some SyntaxProtocol, position: AbsolutePosition? = nil) {
        self.diagnostics.append(Diagnostic(node: node, position: position, message: Message(message: message)))
    }
}
#endif
