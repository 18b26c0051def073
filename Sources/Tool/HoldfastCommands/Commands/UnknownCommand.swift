// SPDX-License-Identifier: Apache-2.0

/// Commands that others have under a name of their own.
package enum UnknownCommand {
    private static let names = [
        "lock": "run", "exec": "run", "unlock": "revoke", "list": "ls", "status": "show", "info": "show",
        "get": "cache get", "set": "cache set", "kill": "revoke", "steal": "revoke --force", "break": "revoke --force",
        "monitor": "watch", "check": "doctor", "leader": "elect",
    ]

    /// What to use in place of a word that is no command; `nil` when it is one, or an option.
    package static func hint(for word: String) -> String? {
        guard !word.hasPrefix("-"), word != "help", HoldfastCommand.path(of: [word]).isEmpty else { return nil }
        return Self.names[word].map { "use holdfast \($0)" } ?? "see holdfast --help"
    }
}
