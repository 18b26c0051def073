// SPDX-License-Identifier: Apache-2.0

#if Hummingbird
import ArgumentParser

/// Who may use the server, how often, and what is recorded.
struct ProtectionOptions: ParsableArguments {
    @Option(
        name: .long,
        help: ArgumentHelp(
            "The file with clients and what they may do, which `holdfast tokens` writes.",
            valueName: "file"
        ),
        completion: .file()
    )
    var access: String?
    @Option(
        name: .long,
        help: ArgumentHelp(
            "A file with one secret for all clients, instead of --access (default: $HOLDFAST_SERVE_TOKEN).",
            valueName: "file"
        ),
        completion: .file()
    )
    var tokenFile: String?
    @Flag(
        name: .long,
        help: "Let other machines and requests through a proxy see names and change locks and caches, without a token."
    )
    var insecure = false
    @Option(
        name: .long,
        help: ArgumentHelp(
            "How many requests a client may send, such as 600/1m, or 600/1m+50 for a burst of 50 more. Renewals and releases do not count.",
            valueName: "n/duration"
        )
    )
    var rateLimit: String?
    @Option(
        name: .long,
        help: ArgumentHelp(
            "How many requests all clients together may send for one lock or one key of a cache, in the same form.",
            valueName: "n/duration"
        )
    )
    var keyRateLimit: String?
    @Option(
        name: .long,
        help: ArgumentHelp(
            "Record who was admitted and who changed what; `holdfast audit` reads it.",
            valueName: "file"
        ),
        completion: .file()
    )
    var audit: String?
    @Option(
        name: .long,
        help: ArgumentHelp("A file with a key that signs the audit log.", valueName: "file"),
        completion: .file()
    )
    var auditKeyFile: String?
    @Option(
        name: .long,
        help: ArgumentHelp("What is recorded: operation, access, change (default: access,change).", valueName: "kinds")
    )
    var auditKinds: String?
    @Flag(name: .long, help: "Make changes and show values also while the audit log cannot be written.")
    var auditAllowUnrecordedChanges = false
    @Flag(name: .long, help: "Do not start with settings that leave changes unrecorded.")
    var auditStrict = false

    /// The options by the keys of their settings.
    var values: [String: String?] {
        [
            "access": self.access, "tokenFile": self.tokenFile, "insecure": self.insecure ? "true" : nil,
            "rateLimit": self.rateLimit, "keyRateLimit": self.keyRateLimit,
            "audit.file": self.audit, "audit.keyFile": self.auditKeyFile,
            "audit.kinds": self.auditKinds, "audit.strict": self.auditStrict ? "true" : nil,
            "audit.allowUnrecordedChanges": self.auditAllowUnrecordedChanges ? "true" : nil,
        ]
    }
}
#endif
