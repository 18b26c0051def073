// SPDX-License-Identifier: Apache-2.0

#if Hummingbird
import HoldfastCommands
import HoldfastConsole
import HoldfastCore
import HoldfastSystem

/// The settings of `holdfast serve`: options come first, then variables, then the file.
///
/// The setting `tls.key` is the option `--tls-key` and the variable `HOLDFAST_SERVE_TLS_KEY`. Nothing that somebody has
/// written is ignored, because the server would run without a protection that they rely on.
struct ServeSettings: Sendable {
    /// The text of a setting, and where it stands.
    struct Value {
        let text: String
        /// The option, the variable, or the file with the line and the key.
        let origin: String
    }

    /// The settings that a file can have.
    static let keys = [
        "listen", "interval", "store", "access", "tokenFile", "insecure", "rateLimit", "audit.file", "audit.keyFile",
        "audit.kinds", "audit.strict", "tls.certificate", "tls.key", "tls.clients", "alerts.webhook", "alerts.command",
        "alerts.alertmanager", "keyRateLimit", "caches.store", "caches.bus", "audit.allowUnrecordedChanges",
    ]
    private static let prefix = "HOLDFAST_SERVE_"

    private let values: [String: Value]

    /// Reads the settings.
    ///
    /// - Parameters:
    ///   - path: The file; `nil` for none.
    ///   - environment: The environment of the process.
    ///   - options: The values of the options, by the keys of their settings.
    /// - Throws: ``CommandFailure`` if the file cannot be read, or a setting is unknown or empty.
    init(file path: String?, environment: [String: String], options: [String: String?]) throws {
        var given: [String: Value] = [:]
        for case (let key, let text?) in options { given[key] = Value(text: text, origin: Self.option(for: key)) }
        let sources = [given, try Self.values(in: environment), try path.map { try SettingsFile($0).values() } ?? [:]]
        // An empty value was probably meant to be filled in.
        if let empty = sources.flatMap(\.values).first(where: { URLText.trimmed($0.text).isEmpty }) {
            throw CommandFailure(setting: "\(empty.origin) is empty; give it a value, or leave it out")
        }
        self.values = sources.reduce([:]) { $0.merging($1) { first, _ in first } }
    }

    /// Refuses an option that stands twice in the arguments, of which the parser would take the last.
    ///
    /// A later `--listen` replaces an earlier one, since the server prints its address.
    static func refuseRepeatedOptions(in arguments: [String]) throws {
        let names = arguments.map { $0.prefix { $0 != "=" } }
        for option in (Self.keys + ["config", "storeFile"]).map(Self.option) where option != "--listen" {
            guard names.count(where: { $0 == option }) > 1 else { continue }
            throw CommandFailure(setting: "\(option) is given twice; remove one")
        }
    }

    // MARK: - Names

    private static func words(of key: String) -> [Substring] {
        key.map { $0.isUppercase ? ".\($0.lowercased())" : "\($0)" }.joined().split(separator: ".")
    }

    private static func option(for key: String) -> String {
        key == "audit.file" ? "--audit" : "--" + Self.words(of: key).joined(separator: "-")
    }

    private static func variable(for key: String) -> String {
        Self.prefix + Self.words(of: key).joined(separator: "_").uppercased()
    }

    private static func values(in environment: [String: String]) throws -> [String: Value] {
        // The token itself is only a variable.
        let keys = Dictionary(uniqueKeysWithValues: (Self.keys + ["token"]).map { (Self.variable(for: $0), $0) })
        var values: [String: Value] = [:]
        for (name, text) in environment where name.uppercased().hasPrefix(Self.prefix) {
            if let key = keys[name] {
                // Templates leave variables empty, which is harmless unless they protect something.
                let isOptional = ["listen", "interval", "insecure"].contains(key) || key.hasPrefix("alerts.")
                if !text.isEmpty || !isOptional { values[key] = Value(text: text, origin: name) }
            } else if !Self.isOfKubernetes(name, text: text) {
                let known = keys.keys.sorted().map { $0.dropFirst(Self.prefix.count) }.joined(separator: ", ")
                throw CommandFailure(setting: "unknown variable \(name); after \(Self.prefix) can come \(known)")
            }
        }
        return values
    }

    /// Whether Kubernetes sets a variable for a service whose name begins with `holdfast-serve`.
    private static func isOfKubernetes(_ name: String, text: String) -> Bool {
        name.contains(/_SERVICE_(HOST$|PORT)|_PORT_[0-9]+_(TCP|UDP|SCTP)/)
            || name.hasSuffix("_PORT") && text.contains(/^(tcp|udp|sctp):\/\//)
    }

    // MARK: - Values

    /// A setting; `nil` if it is missing.
    subscript(key: String) -> String? { self.values[key]?.text }

    /// Where a setting stands, for messages.
    func origin(of key: String) -> String { self.values[key]?.origin ?? key }

    /// Whether a setting comes from an option.
    func isOption(_ key: String) -> Bool { self.origin(of: key) == Self.option(for: key) }

    /// What a setting stands for; `nil` if it is missing.
    ///
    /// - Throws: ``CommandFailure`` with the origin of the setting and the error of `parse`.
    func value<Parsed>(of key: String, _ parse: (String) throws -> Parsed) throws -> Parsed? {
        do { return try self[key].map(parse) } catch { throw self.failure(of: key, error: error) }
    }

    /// The failure for a setting that cannot be used.
    func failure(of key: String, error: any Error) -> CommandFailure {
        let reason = (error as? CommandFailure)?.message ?? (error as? LockError)?.message ?? "\(error)"
        return CommandFailure(setting: "\(self.origin(of: key)): \(reason)")
    }

    /// Whether a switch is on.
    ///
    /// - Throws: ``CommandFailure`` if its value is neither `true` nor `false`.
    func isOn(_ key: String) throws -> Bool {
        switch self[key]?.lowercased() {
        case nil, "false", "no", "off", "0": return false
        case "true", "yes", "on", "1": return true
        case .some: throw CommandFailure(setting: "\(self.origin(of: key)) must be true or false")
        }
    }

    // MARK: - Combinations

    /// Refuses settings that have no effect without another one, or beside another one.
    ///
    /// - Throws: ``CommandFailure`` that names both.
    func checkCombinations() throws {
        let needs = [
            ("tls.certificate", "tls.key"), ("tls.key", "tls.certificate"), ("tls.clients", "tls.certificate"),
            ("tls.clients", "access"), ("audit.keyFile", "audit.file"), ("audit.kinds", "audit.file"),
            ("audit.strict", "audit.file"), ("audit.allowUnrecordedChanges", "audit.file"),
        ]
        for (key, other) in needs where try self.isSet(key) && !self.isSet(other) {
            throw CommandFailure(
                setting: "\(self.origin(of: key)) has no effect without \(other) (\(Self.option(for: other))); "
                    + "add that, or remove this"
            )
        }
        // The variable with the token is the default of --token-file.
        let ways = ["access", "tokenFile", "insecure"] + (self.isOption("tokenFile") ? [] : ["token"])
        for alternatives in [ways, ["audit.strict", "audit.allowUnrecordedChanges"]] {
            let chosen = try alternatives.filter(self.isSet).map(self.origin)
            guard chosen.count < 2 else {
                throw CommandFailure(setting: "\(chosen[0]) and \(chosen[1]) cannot be combined; use one of them")
            }
        }
    }

    private func isSet(_ key: String) throws -> Bool {
        let switches = ["insecure", "audit.strict", "audit.allowUnrecordedChanges"]
        return switches.contains(key) ? try self.isOn(key) : self[key] != nil
    }
}

extension CommandFailure {
    /// Creates the failure for a mistake in the settings.
    init(setting message: String) { self.init(ExitStatus.configuration, message: TerminalText.escaped(message)) }
}
#endif
