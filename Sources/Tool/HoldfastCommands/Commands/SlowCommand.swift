// SPDX-License-Identifier: Apache-2.0

package import ArgumentParser
import Holdfast
import HoldfastConsole
import HoldfastCore
import HoldfastSystem

/// `holdfast slow`.
package struct SlowCommand: ParsableCommand {
    /// The name and the help text.
    package static let configuration = CommandConfiguration(
        commandName: "slow",
        abstract: "Show slow operations of stores and caches.",
        discussion: """
            Examples:
              holdfast slow
              holdfast slow --longest --limit 10
              holdfast slow /var/log/shop/slow.log --format jsonl | jq .name

            Services write the file with SlowOperationLog, which Docs/Operations/Monitoring.md describes.
            """
    )

    @Argument(help: "The file (default: ~/.local/state/holdfast/slow.log).", completion: .file())
    var file: String?
    @Flag(name: .long, help: "Show the longest operations first, not the last ones.")
    var longest = false
    @Option(name: .long, help: ArgumentHelp("The largest number of operations.", valueName: "number"))
    var limit = 50
    @OptionGroup var output: FormatOptions

    /// Creates the command for the argument parser.
    package init() {}

    /// Rejects values that make no sense.
    package func validate() throws {
        guard self.limit > 0 else { throw ValidationError("--limit must be at least 1") }
    }

    /// Shows the operations.
    package func run() throws {
        guard let path = self.file ?? SlowOperationLog.defaultPath else {
            throw CommandFailure(ExitStatus.configuration, message: "HOME is not set; name the file")
        }
        let operations = try self.operations(in: path)
        switch self.output.format {
        case .table:
            if operations.isEmpty { return Output.note("no slow operations are recorded in \(path)") }
            var table = TextTable([
                ("TIME", .left), ("SECONDS", .right), ("TARGET", .left), ("OPERATION", .left), ("LOCK", .left),
                ("PROCESS", .left), ("ERROR", .left),
            ])
            for operation in operations {
                table.append([
                    operation.time.formatted(.iso8601), JSONValue.decimal(operation.seconds, places: 3).text,
                    operation.target, operation.operation, operation.name ?? "-", operation.process,
                    operation.error ?? "-",
                ])
            }
            let style = TerminalStyle.forOutput()
            for line in table.lines(style: style) { try Output.line(line) }
        case .json, .jsonl: try self.output.writeJSON(operations.map(Self.json))
        }
    }

    /// The operations to show, from the file and the one before it.
    private func operations(in path: String) throws -> [SlowOperation] {
        var operations: [SlowOperation] = []
        for path in [SlowOperationLog.old(path), path] {
            do {
                guard let file = try FileDescriptor(ifExists: path, flags: O_RDONLY) else { continue }
                operations += SlowOperation.all(in: Data(try file.readAll(limit: 4 * SlowOperationLog.maximumSize)))
            } catch {
                throw CommandFailure(ExitStatus.inputOutput, message: error.message)
            }
        }
        if self.longest {
            return Array(operations.sorted { $0.seconds > $1.seconds }.prefix(self.limit))
        }
        return Array(operations.sorted { $0.time < $1.time }.suffix(self.limit))
    }

    private static func json(_ operation: SlowOperation) -> JSONValue {
        .object([
            "time": .string(operation.time.formatted(.iso8601)), "duration_s": .decimal(operation.seconds, places: 6),
            "target": .string(operation.target), "operation": .string(operation.operation),
            "resource": .optional(operation.name), "process": .string(operation.process),
            "error": .optional(operation.error),
        ])
    }
}
