// SPDX-License-Identifier: Apache-2.0

package import ArgumentParser
package import HoldfastConsole
package import HoldfastCore
import HoldfastSystem

/// The source of a grant: a file, stdin or the environment.
///
/// Arguments are not used, because `ps` shows them.
package struct GrantSource: ParsableArguments {
    /// The file.
    @Option(
        name: .long,
        help: ArgumentHelp(
            "The file with the grant, or - for stdin (default: the grant in $HOLDFAST_GRANT).",
            valueName: "file"
        ),
        completion: .file()
    )
    package var grant: String?

    /// Creates the options for the argument parser.
    package init() {}

    /// The file that contains the grant, if it is not stdin.
    package var file: String? { self.grant == "-" ? nil : self.grant }

    /// Reads the grant.
    ///
    /// - Throws: ``CommandFailure``; its message never contains the input.
    package func read(environment: Environment = .process) throws -> Grant {
        let text: String
        switch self.grant {
        case "-": text = try SecretFile.text(from: 0, named: "the grant")
        case let file?: text = try SecretFile.text(of: file)
        case nil:
            guard let value = environment["HOLDFAST_GRANT"], !value.isEmpty else {
                throw CommandFailure(
                    ExitStatus.configuration,
                    message: "no grant is given; use --grant FILE, --grant - or $HOLDFAST_GRANT"
                )
            }
            text = value
        }
        let saved = try Self.decode(text)
        if let file = self.file, saved.belongsToLaterRun {
            throw CommandFailure(
                ExitStatus.lost,
                message:
                    "the lock of this run has ended, and \(TerminalText.escaped(file)) now contains the grant of a "
                    + "later run; stop what you do (to use that grant anyway: --grant - < \(ShellText.quoted(file)))"
            )
        }
        return saved.grant
    }

    /// Decodes a grant from JSON.
    ///
    /// - Throws: ``CommandFailure``.
    static func decode(_ text: String) throws -> SavedGrant {
        do {
            return try JSONDecoder().decode(SavedGrant.self, from: Data(text.utf8))
        } catch {
            let fault = JSONCheck.fault(in: Array(text.utf8)).map { "it is \($0.verdict), \($0)" }
            let cause = text.allSatisfy(\.isWhitespace) ? "it is empty" : fault ?? "a member is missing or was changed"
            throw CommandFailure(
                ExitStatus.configuration,
                message: "the grant is not valid: \(cause); use the complete output of `holdfast acquire`"
            )
        }
    }

    /// Encodes a grant as one line of JSON.
    ///
    /// The line contains the secret id of the grant.
    package static func encode(_ grant: some Encodable) throws -> String {
        let encoder = JSONEncoder()
        encoder.outputFormatting = [.sortedKeys, .withoutEscapingSlashes]
        return String(decoding: try encoder.encode(grant), as: UTF8.self) + "\n"
    }
}
