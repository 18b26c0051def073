// SPDX-License-Identifier: Apache-2.0

#if Hummingbird
import Configuration
import Glibc
import HoldfastCommands
import HoldfastConsole
import Yams

/// Settings of `holdfast serve` from the environment and from a file in YAML or JSON.
///
/// The environment comes first: `HOLDFAST_SERVE_TLS_KEY` replaces `tls: { key: … }`.
struct ServeSettings {
    /// The settings that a file can have.
    private static let keys: Set = [
        "listen", "interval", "store", "access", "tokenFile", "insecure", "rateLimit", "audit.file", "audit.keyFile",
        "audit.kinds", "audit.strict", "tls.certificate", "tls.key", "tls.clients", "alerts.webhook", "alerts.command",
        "alerts.alertmanager",
    ]

    private let reader: ConfigReader

    /// Reads the settings.
    ///
    /// - Parameters:
    ///   - path: The file; `nil` for none.
    ///   - environment: The environment of the process.
    /// - Throws: ``CommandFailure`` if the file cannot be read, is no YAML or has an unknown setting.
    init(file path: String?, environment: [String: String]) throws {
        // An empty variable was probably not filled in, and says nothing.
        let variables = environment.filter { !$0.value.isEmpty }
        let values = try path.map(Self.values) ?? [:]
        self.reader = ConfigReader(providers: [
            EnvironmentVariablesProvider(environmentVariables: variables).prefixKeys(with: "holdfast.serve"),
            InMemoryProvider(name: path, values: values),
        ])
    }

    private static func values(in path: String) throws -> [AbsoluteConfigKey: ConfigValue] {
        let shown = TerminalText.escaped(path)
        func failure(_ message: String) -> CommandFailure {
            CommandFailure(ExitStatus.configuration, message: message)
        }
        let descriptor = Glibc.open(path, O_RDONLY | O_CLOEXEC)
        guard descriptor >= 0 else { throw failure("cannot read \(shown): \(Errno.text)") }
        defer { close(descriptor) }
        let text = try SecretFile.text(from: descriptor, named: shown)
        let root: Node?
        do { root = try Yams.compose(yaml: text) } catch { throw failure("\(shown) is not valid YAML: \(error)") }
        guard let root else { return [:] }
        guard root.mapping != nil else { throw failure("\(shown) has no settings; write one as `listen: 8600`") }

        var values: [AbsoluteConfigKey: ConfigValue] = [:]
        func add(_ node: Node, at path: [String]) throws {
            if let mapping = node.mapping {
                for (key, value) in mapping { try add(value, at: path + [key.string ?? ""]) }
                return
            }
            let name = path.joined(separator: ".")
            let line = node.mark.map { ":\($0.line)" } ?? ""
            guard Self.keys.contains(name) else {
                let known = Self.keys.sorted().joined(separator: ", ")
                throw failure("\(shown)\(line): unknown setting \(TerminalText.escaped(name)); known are \(known)")
            }
            guard let text = node.scalar?.string else { throw failure("\(shown)\(line): \(name) must have one value") }
            values[AbsoluteConfigKey(path)] = ConfigValue(.string(text), isSecret: false)
        }
        try add(root, at: [])
        return values
    }

    /// A setting; `nil` if it is missing.
    subscript(key: String) -> String? { self.reader.string(forKey: ConfigKey(key)) }

    /// Whether a switch is on.
    ///
    /// - Throws: ``CommandFailure`` if its value is neither `true` nor `false`.
    func isOn(_ key: String) throws -> Bool {
        switch self[key]?.lowercased() {
        case nil, "false", "no", "off", "0": return false
        case "true", "yes", "on", "1": return true
        case .some:
            throw CommandFailure(
                ExitStatus.configuration,
                message: "\(key) must be true or false"
            )
        }
    }
}
#endif
