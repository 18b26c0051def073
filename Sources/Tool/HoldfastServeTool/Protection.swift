// SPDX-License-Identifier: Apache-2.0

#if Hummingbird
import HoldfastAccess
import HoldfastAudit
import HoldfastCommands
import HoldfastConsole
import HoldfastCore
import HoldfastServer
import HoldfastSystem
import ServiceLifecycle
import Synchronization

/// Who may use the server, how often, and what is recorded.
struct Protection {
    let access: ServerAccess
    let limit: RateLimit?
    let keyLimit: RateLimit?
    let reloads: [Reloading.Step]
    private let settings: ServeSettings
    private let audit: AuditLogConfiguration

    /// Reads the files, and checks that the server is not open by mistake.
    ///
    /// - Throws: ``CommandFailure`` with the cause and a step that corrects it.
    init(_ settings: ServeSettings, listeningOn address: ListenAddress) throws {
        self.settings = settings
        (self.access, self.reloads) = try Self.access(settings, listeningOn: address)
        self.limit = try settings.value(of: "rateLimit", Self.limit)
        self.keyLimit = try settings.value(of: "keyRateLimit", Self.limit)
        self.audit = try Self.audit(settings)
    }

    // MARK: - Access

    private static func access(
        _ settings: ServeSettings,
        listeningOn address: ListenAddress
    ) throws -> (ServerAccess, [Reloading.Step]) {
        let asksForCertificates = settings["tls.clients"] != nil
        if let file = try settings.value(
            of: "access",
            { try Self.policy(in: $0, withCertificates: asksForCertificates) }
        ) {
            return (.policy(file), [Reloading.Step(setting: "access") { try file.reload() }])
        }
        if let file = try settings.value(of: "tokenFile", TokenFile.init) {
            return (.secret(current: { file.token }), [Reloading.Step(setting: "tokenFile") { try file.reload() }])
        }
        if let token = try settings.value(of: "token", TokenFile.token(in:)) { return (.secret(token), []) }
        if try settings.isOn("insecure") { return (.everybody, []) }
        guard ListenAddress.isLoopback(address.host) else {
            throw CommandFailure(
                setting: "other machines could take and revoke all locks; use --access, --token-file or --insecure"
            )
        }
        return (.thisMachine, [])
    }

    private static func policy(in path: String, withCertificates: Bool) throws -> AccessFile {
        try AccessFile(path) { policy in
            guard !withCertificates, let client = policy.clients.first(where: { !$0.certificates.isEmpty }) else {
                return nil
            }
            return "the certificates of \(client.name) have no effect without tls.clients (--tls-clients); "
                + "add that, or remove them"
        } report: { event in
            Output.note("access: \(TerminalText.escaped(event.description))")
        }
    }

    /// Reads a limit such as `600/1m` or `600/1m+50`.
    private static func limit(_ text: String) throws -> RateLimit {
        let parts = text.split(separator: "/", maxSplits: 1).map(String.init)
        let rest = parts.count == 2 ? parts[1].split(separator: "+", maxSplits: 1).map(String.init) : []
        guard let count = parts.first.flatMap(Int.init), let period = rest.first,
            let burst = rest.count == 2 ? Int(rest[1]) : max(1, count / 10)
        else { throw CommandFailure(setting: "a rate limit is a number and a duration, such as 600/1m or 600/1m+50") }
        return try RateLimit(count, per: try DurationText.parse(period), burst: burst)
    }

    // MARK: - Audit

    /// Opens the audit log, and creates its file; call it when all other settings are checked.
    func openAuditLog() async throws -> AuditLog? {
        guard let path = self.settings["audit.file"] else { return nil }
        do { return try await AuditLog(path: path, configuration: self.audit) } catch {
            throw self.settings.failure(of: "audit.file", error: error)
        }
    }

    private static func audit(_ settings: ServeSettings) throws -> AuditLogConfiguration {
        var configuration = AuditLogConfiguration()
        configuration.kinds = try settings.value(of: "audit.kinds", Self.kinds) ?? configuration.kinds
        configuration.key = try settings.value(of: "audit.keyFile") { try AuditKey(SecretFile.text(of: $0)) }
        configuration.allowsUnrecordedChanges = try settings.isOn("audit.allowUnrecordedChanges")
        guard try !settings.isOn("audit.strict") || configuration.kinds.contains(.change) else {
            throw CommandFailure(
                setting: "\(settings.origin(of: "audit.strict")) has no effect unless audit.kinds contains change"
            )
        }
        configuration.onHead = { Output.note("head of the audit log: \($0)") }
        configuration.onStatusChange = { status in
            let problem = status.problem.map(TerminalText.escaped)
            Output.note(problem.map { "the audit log cannot be written: \($0)" } ?? "the audit log is written again")
        }
        return configuration
    }

    private static func kinds(_ text: String) throws -> Set<AuditKind> {
        let names = text.split { $0 == "," || $0 == " " }.map(String.init)
        let kinds = names.compactMap(AuditKind.init).filter { $0 != .log }
        guard !kinds.isEmpty, kinds.count == names.count else {
            throw CommandFailure(setting: "audit kinds are operation, access and change, not '\(text)'")
        }
        return Set(kinds)
    }
}

/// A file with one secret for all clients.
private final class TokenFile: Sendable {
    private let path: String
    private let current = Mutex("")

    var token: String { self.current.withLock { $0 } }

    init(_ path: String) throws {
        self.path = path
        try self.reload()
    }

    func reload() throws {
        let token = try Self.token(in: SecretFile.text(of: self.path))
        self.current.withLock { $0 = token }
    }

    static func token(in text: String) throws -> String {
        let token = URLText.trimmed(text)
        guard !token.isEmpty else { throw CommandFailure(setting: "the token is empty; write a secret, or set none") }
        guard !token.contains(where: \.isNewline) else {
            throw CommandFailure(setting: "the token has several lines; write one secret, or use --access for several")
        }
        return token
    }
}

/// Writes the audit log until the server has ended.
struct AuditWriting: Service {
    let log: AuditLog

    func run() async throws { await cancelWhenGracefulShutdown { await self.log.run() } }
}
#endif
