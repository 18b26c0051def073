// SPDX-License-Identifier: Apache-2.0

package import ArgumentParser
import HoldfastCore
import HoldfastSystem
import HoldfastTerminal
import HoldfastViews

/// `holdfast doctor`.
package struct DoctorCommand<Storage: StoreSource>: StoreCommand {
    /// The name and the help text.
    package static var configuration: CommandConfiguration {
        CommandConfiguration(
            commandName: "doctor",
            abstract: "Check the store, and the health of locks, jobs and caches.",
            discussion: """
                Examples:
                  holdfast doctor
                  holdfast doctor --store redis://localhost --format json

                Exit codes:
                  0   the store works; warnings, as of a failed job, are possible
                  1, 2, 3  with --health: the verdict is warning, critical or unknown
                  69  a problem of the store
                  78  the URL of the store is wrong
                """
        )
    }

    @Flag(
        name: .long,
        help: "Wait up to 15 s for all processes, list problems first, and exit with 0 only if the verdict is well."
    )
    var health = false
    /// The store.
    @OptionGroup package var storage: Storage
    @OptionGroup var output: FormatOptions

    /// Creates the command for the argument parser.
    package init() {}

    /// Checks the store and prints the results.
    package func run() async throws {
        let name = try self.storage.name()
        let doctor = Doctor(waitsForProcesses: self.health)
        let found = try await WaitNotice(store: self.storage.names()).awaitingStore {
            try await self.storage.examine(by: doctor)
        }
        let versions = [("holdfast", Release.version)] + Storage.libraries.map { ($0.name, $0.version) }
        let store = Finding(name: "store", value: name, severity: found.outage == nil ? .ok : .problem)
        let outageFirst = found.findings.filter { $0 == found.outage } + found.findings.filter { $0 != found.outage }
        let findings = [store] + outageFirst + versions.map { Finding(name: $0, value: $1) }
        try self.write(findings)
        if findings.contains(where: { $0.severity == .problem }) { throw CommandFailure(ExitStatus.unavailable) }
        guard self.health else { return }
        // The codes of monitoring plugins.
        switch found.status {
        case .well: return
        case .warning: throw CommandFailure(1)
        case .critical: throw CommandFailure(2)
        case .unknown: throw CommandFailure(3)
        }
    }

    private func write(_ findings: [Finding]) throws {
        guard self.output.format == .table else {
            return try self.output.writeJSON(findings.map(Self.json))
        }
        let style = TerminalStyle.forOutput()
        let ranks: [(Finding) -> Bool] = [{ $0.severity == .problem }, { $0.name == "health" }, { $0.severity != .ok }]
        func rank(of finding: Finding) -> Int { ranks.firstIndex { $0(finding) } ?? ranks.count }
        for finding in self.health ? findings.sorted(by: { rank(of: $0) < rank(of: $1) }) : findings {
            let value = TerminalText.escaped(finding.value)
            try Output.line(
                "\(Self.label(finding.severity, style: style))  \(TerminalText.escaped(finding.name)): \(value)"
            )
            if let advice = finding.advice { try Output.line("         -> \(TerminalText.escaped(advice))") }
        }
    }

    private static func label(_ severity: Finding.Severity, style: TerminalStyle) -> String {
        switch severity {
        case .ok: style.green("ok     ")
        case .warning: style.yellow("warning")
        case .problem: style.red("problem")
        }
    }

    private static func json(_ finding: Finding) -> JSONValue {
        .object([
            "name": .string(finding.name),
            "value": .string(finding.value),
            "severity": .string(finding.severity.rawValue),
            "advice": .optional(finding.advice),
        ])
    }
}
