// SPDX-License-Identifier: Apache-2.0

package import ArgumentParser
import HoldfastAlerts
import HoldfastConsole
import HoldfastSystem

/// `holdfast monitoring`.
package struct MonitoringCommand: ParsableCommand {
    /// The name and the help text.
    package static let configuration = CommandConfiguration(
        commandName: "monitoring",
        abstract: "Write alert rules for Prometheus and a dashboard for Grafana.",
        subcommands: [MonitoringExportCommand.self]
    )

    /// Creates the command for the argument parser.
    package init() {}
}

/// `holdfast monitoring export`.
package struct MonitoringExportCommand: ParsableCommand {
    /// The name and the help text.
    package static let configuration = CommandConfiguration(
        commandName: "export",
        abstract: "Write alert rules for Prometheus and a dashboard for Grafana.",
        discussion: """
            Examples:
              holdfast monitoring export
              holdfast monitoring export /etc/prometheus/rules --force

            Writes two files:
              holdfast.rules.yml       alert rules, for rule_files in prometheus.yml
              holdfast.dashboard.json  a dashboard, to import in Grafana

            They use the metrics of `holdfast serve`, and those that services export with MetricsObserver and \
            CacheMetricsObserver.
            """
    )

    /// The files by name.
    package static let files = [
        (name: "holdfast.rules.yml", text: AlertRule.prometheusFile),
        (name: "holdfast.dashboard.json", text: GrafanaDashboard.file),
    ]

    @Argument(help: "The directory for the files, which is created if it is missing.", completion: .directory)
    var directory = "."
    @Flag(name: .long, help: "Replace files that exist.")
    var force = false

    /// Creates the command for the argument parser.
    package init() {}

    /// Writes the files and prints their paths.
    package func run() throws {
        let files = Self.files.map { (path: "\(self.directory)/\($0.name)", text: $0.text) }
        for file in files where !self.force && access(file.path, F_OK) == 0 {
            throw CommandFailure(ExitStatus.usage, message: "\(file.path) exists; --force replaces it")
        }
        for end in self.directory.indices where self.directory[end] == "/" {
            mkdir(String(self.directory[..<end]), 0o777)
        }
        guard mkdir(self.directory, 0o777) == 0 || errno == EEXIST else {
            let message = "\(self.directory) cannot be created: \(String(cString: strerror(errno)))"
            throw CommandFailure(ExitStatus.inputOutput, message: message)
        }
        for file in files {
            try Self.write(file.text, to: file.path)
            try Output.line(file.path)
        }
    }

    private static func write(_ text: String, to path: String) throws {
        let flags = O_WRONLY | O_CREAT | O_TRUNC
        do { try FileDescriptor(opening: path, flags: flags, mode: 0o666, followsLinks: true).write(text.utf8) } catch {
            throw CommandFailure(ExitStatus.inputOutput, message: "\(path) cannot be written: \(error.reason)")
        }
    }
}
