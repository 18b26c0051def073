// SPDX-License-Identifier: Apache-2.0

package import ArgumentParser
import HoldfastAccess
import HoldfastConsole
import HoldfastCore
import HoldfastSystem

/// `holdfast tokens`.
package struct TokensCommand: ParsableCommand {
    /// The name and the help text.
    package static let configuration = CommandConfiguration(
        commandName: "tokens",
        abstract: "Say who may use the server, and create and rotate the tokens of clients.",
        discussion: """
            Examples:
              holdfast tokens new ci --role locker --locks 'ci/*' --from 10.0.0.0/8
              holdfast tokens new prometheus --role scraper
              holdfast tokens rotate ci     a new token; the former one works for another day
              holdfast tokens revoke ci     ends the access of a client at once

            The roles:
              viewer         sees locks, jobs, caches with their keys, and profiles
              reader         sees the same, and the values in caches
              locker         takes locks, and sees those that it may take
              operator       also revokes locks of others and invalidates caches; sees no values
              administrator  may do everything
              scraper        reads the metrics and nothing else

            A server uses a changed file within a second.
            """,
        subcommands: [
            TokensNewCommand.self, TokensRotateCommand.self, TokensRevokeCommand.self, TokensListCommand.self,
        ]
    )

    /// Creates the command for the argument parser.
    package init() {}
}

/// The file that the commands change.
struct PolicyFileOption: ParsableArguments {
    @Option(name: .long, help: "The file with the clients and their roles.", completion: .file())
    var file = "/etc/holdfast/access.json"

    /// The time of day.
    var now: Date { Date.now }

    /// Reads the file.
    ///
    /// - Throws: ``CommandFailure`` with the line and the cause.
    func read() throws -> AccessPolicy {
        try Self.failing { () throws(AccessPolicyError) in try AccessPolicy(contentsOf: self.file) }
    }

    /// Changes the file, or creates it.
    func change(_ change: (AccessPolicy) throws(AccessPolicyError) -> AccessPolicy) throws {
        try Self.failing { () throws(AccessPolicyError) in try AccessPolicy.change(file: self.file, change) }
    }

    /// Changes the file with a new token, and prints the token.
    func issueToken(
        to client: String,
        _ change: (AccessPolicy, ClientToken) throws(AccessPolicyError) -> AccessPolicy
    ) throws {
        let token = try Self.failing { () throws(AccessPolicyError) in try ClientToken.random(for: client) }
        try self.change { policy throws(AccessPolicyError) in try change(policy, token) }
        try Output.line(token.text)
        Output.noteOnTerminal("this is the only time that the token is shown; the file has only its hash")
    }

    private static func failing<Result>(_ body: () throws(AccessPolicyError) -> Result) throws -> Result {
        do { return try body() } catch {
            throw CommandFailure(ExitStatus.configuration, message: TerminalText.escaped("\(error)"))
        }
    }

    /// Reads the time after which a token expires.
    static func lifetime(_ text: String) throws -> Duration {
        do { return try ClientToken.lifetime(text) } catch { throw ValidationError(error.message) }
    }
}

/// `holdfast tokens new`.
struct TokensNewCommand: ParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "new",
        abstract: "Add a client, and print its token.",
        discussion: "With --locks or --caches, the client sees and uses only the names that match."
    )

    @Argument(help: "The name of the client, for logs.") var name: String
    @Option(
        name: .long,
        help: ArgumentHelp("What the client may do: \(AccessRole.names).", valueName: "role"),
        completion: .list(AccessRole.allCases.map(\.rawValue)),
        transform: AccessRole.init(text:)
    )
    var role: AccessRole
    @Option(
        name: .long,
        help: ArgumentHelp("Only locks that match, such as 'ci/*'; can be repeated.", valueName: "pattern"),
        transform: ResourcePattern.init(locks:)
    )
    var locks: [ResourcePattern] = []
    @Option(
        name: .long,
        help: ArgumentHelp("Only caches that match; can be repeated.", valueName: "pattern"),
        transform: ResourcePattern.init(caches:)
    )
    var caches: [ResourcePattern] = []
    @Option(
        name: .long,
        help: ArgumentHelp("Only from these addresses, such as 10.0.0.0/8; can be repeated.", valueName: "network"),
        transform: IPNetwork.init
    )
    var from: [IPNetwork] = []
    @Option(
        name: .long,
        help: ArgumentHelp("The time after which the token expires (default: never).", valueName: "duration"),
        transform: PolicyFileOption.lifetime
    )
    var expires: Duration?
    @OptionGroup var policy: PolicyFileOption

    func run() throws {
        let rule = AccessRule(
            self.role,
            locks: self.locks.isEmpty ? nil : self.locks,
            caches: self.caches.isEmpty ? nil : self.caches,
            networks: self.from.isEmpty ? nil : self.from
        )
        try self.policy.issueToken(to: self.name) { policy, token throws(AccessPolicyError) in
            try policy.adding(token, rule: rule, expiringAfter: self.expires, at: self.policy.now)
        }
    }
}

/// `holdfast tokens rotate`.
struct TokensRotateCommand: ParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "rotate",
        abstract: "Print a new token for a client; the former one works for some more time."
    )

    @Argument(help: "The name of the client.") var name: String
    @Option(
        name: .long,
        help: ArgumentHelp(
            "How long the former token works (default: 1d); 0 if somebody else may have it.",
            valueName: "duration"
        ),
        transform: DurationText.parse
    )
    var keep: Duration = .seconds(86_400)
    @Option(
        name: .long,
        help: ArgumentHelp(
            "The time after which the new token expires (default: that of the former one).",
            valueName: "duration"
        ),
        transform: PolicyFileOption.lifetime
    )
    var expires: Duration?
    @OptionGroup var policy: PolicyFileOption

    func run() throws {
        try self.policy.issueToken(to: self.name) { policy, token throws(AccessPolicyError) in
            try policy.rotating(
                to: token,
                keepingFormerFor: self.keep,
                expiringAfter: self.expires,
                at: self.policy.now
            )
        }
    }
}

/// `holdfast tokens revoke`.
struct TokensRevokeCommand: ParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "revoke",
        abstract: "Remove a client with its tokens, certificates and rules."
    )

    @Argument(help: "The name of the client.") var name: String
    @OptionGroup var policy: PolicyFileOption

    func run() throws {
        try self.policy.change { policy throws(AccessPolicyError) in try policy.revoking(self.name) }
    }
}

/// `holdfast tokens list`.
struct TokensListCommand: ParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "list",
        abstract: "Show the clients, what they may do, and when their tokens expire."
    )

    @OptionGroup var policy: PolicyFileOption
    @OptionGroup var output: FormatOptions

    func run() throws {
        let clients = try self.policy.read().clients
        guard self.output.format == .table else { return try self.output.writeJSON(clients.map(\.listing)) }
        var table = TextTable([
            ("CLIENT", .left), ("ROLE", .left), ("LOCKS", .left), ("CACHES", .left), ("FROM", .left), ("ACCESS", .left),
        ])
        for client in clients {
            let access = Self.access(of: client, at: self.policy.now)
            for rule in client.rules {
                let isLimited = rule.locks != nil || rule.caches != nil
                func names(_ patterns: [ResourcePattern]?) -> String {
                    guard isLimited else { return rule.role == .scraper ? "-" : "*" }
                    return Self.list(patterns ?? [])
                }
                table.append([
                    client.name, rule.role.rawValue, names(rule.locks), names(rule.caches),
                    rule.networks.map(Self.list) ?? "anywhere", access,
                ])
            }
        }
        for line in table.lines(style: TerminalStyle.forOutput()) { try Output.line(line) }
    }

    private static func list(_ elements: [some CustomStringConvertible]) -> String {
        elements.isEmpty ? "-" : elements.map(\.description).joined(separator: ", ")
    }

    /// How a client can log in, and until when.
    private static func access(of client: RegisteredClient, at now: Date) -> String {
        let valid = client.tokens.filter { !$0.hasExpired(at: now) }
        var ways = client.certificates.isEmpty ? [] : ["certificate"]
        if valid.contains(where: { $0.expires == nil }) {
            ways.append("token")
        } else if let end = valid.compactMap(\.expires).max() {
            ways.append("token until \(end.formatted(.iso8601))")
        } else if !client.tokens.isEmpty {
            ways.append("expired")
        }
        return ways.isEmpty ? "none" : ways.joined(separator: ", ")
    }
}
