// SPDX-License-Identifier: Apache-2.0

package import ArgumentParser
package import HoldfastAudit
import HoldfastConsole
import HoldfastCore
package import HoldfastSystem

/// `holdfast audit`.
package struct AuditCommand: ParsableCommand {
    /// The name and the help text.
    package static let configuration = CommandConfiguration(
        commandName: "audit",
        abstract: "Show and verify the audit logs of `holdfast serve`.",
        discussion: """
            Examples:
              holdfast audit verify /var/log/holdfast/audit.log* --key-file audit.key
              holdfast audit show /var/log/holdfast/audit.log* --action 'lock.*' --since 2h
            """,
        subcommands: [AuditVerifyCommand.self, AuditShowCommand.self]
    )

    /// Creates the command for the argument parser.
    package init() {}

    /// Calls a function of the audit log, whose errors are settings or files that cannot be used.
    static func failing<Result>(_ body: () throws(AuditError) -> Result) throws(CommandFailure) -> Result {
        do { return try body() } catch {
            throw CommandFailure(ExitStatus.configuration, message: TerminalText.escaped(error.description))
        }
    }
}

/// `holdfast audit verify`.
package struct AuditVerifyCommand: ParsableCommand {
    /// The name and the help text.
    package static let configuration = CommandConfiguration(
        commandName: "verify",
        abstract: "Check that no entry of an audit log was changed or removed.",
        discussion: """
            Examples:
              holdfast audit verify audit.log* --key-file audit.key
              holdfast audit verify audit.log --head 812:9f86d081884c7d65…

            Prints the head of the log. Keep it somewhere else: with --head, a later check also finds out whether the \
            end was cut off.

            Exits with 1 at the first fault, and names its file and line.
            """
    )

    @Argument(help: "The files of one log, in any order.", completion: .file())
    var files: [String]
    @Option(
        name: .long,
        help: ArgumentHelp("A file with a key of the log; repeat it for several keys.", valueName: "file"),
        completion: .file()
    )
    var keyFile: [String] = []
    @Option(
        name: .long,
        help: ArgumentHelp("A head that was noted earlier; repeat it for several heads.", valueName: "text"),
        transform: Self.head
    )
    var head: [AuditHead] = []

    /// Creates the command for the argument parser.
    package init() {}

    private static func head(_ text: String) throws -> AuditHead {
        guard let head = AuditHead(text) else {
            throw ValidationError("a head is a number, a colon and 64 digits, as `holdfast audit verify` prints it")
        }
        return head
    }

    /// Checks the files.
    package func run() throws {
        let keys = try self.keyFile.map { file in
            let text = try SecretFile.text(of: file)
            return try AuditCommand.failing { () throws(AuditError) in try AuditKey(text) }
        }
        let report = try AuditCommand.failing { () throws(AuditError) in
            try AuditVerification(keys: keys, heads: self.head).verify(files: self.files)
        }
        if let fault = report.fault {
            throw CommandFailure(ExitStatus.failure, message: TerminalText.escaped(fault.description))
        }
        guard let first = report.first, let head = report.head else { return }
        let time = TerminalText.escaped(report.lastTime ?? "an unknown time")
        try Output.line("intact: entries \(first) to \(head.sequence), the last one of \(time)")
        try Output.line("head: \(head)")
        for note in Self.notes(on: report, hasKeys: !keys.isEmpty) { Output.noteOnTerminal(note) }
    }

    /// What an intact log does not prove.
    package static func notes(on report: AuditReport, hasKeys: Bool) -> [String] {
        var notes: [String] = []
        if !hasKeys { notes.append("signatures were not checked, because there is no --key-file") }
        if report.unsignedCount > 0 {
            notes.append("the first \(report.unsignedCount) entries were written before the log had a key")
        }
        if let first = report.first, first > 1 { notes.append("entries before \(first) are not in these files") }
        if report.incompleteCount > 0 {
            notes.append("incomplete lines, as a crash or a full disk leaves them: \(report.incompleteCount)")
        }
        if report.uncleanEndCount > 0 {
            notes.append("ends without log.closed before a restart, by crashes or cuts: \(report.uncleanEndCount)")
        }
        if !report.isClosed {
            notes.append("the log does not end with log.closed: its process runs, it crashed, or the end is cut off")
        }
        return notes
    }
}

/// `holdfast audit show`.
package struct AuditShowCommand: ParsableCommand {
    /// The name and the help text.
    package static let configuration = CommandConfiguration(
        commandName: "show",
        abstract: "Show entries of an audit log.",
        discussion: """
            Examples:
              holdfast audit show audit.log* --lock nightly
              holdfast audit show audit.log --actor ci --action 'lock.*' --since 2026-01-31
              holdfast audit show audit.log --format jsonl | jq .reason

            Entries are shown as they are; `holdfast audit verify` finds out whether they are genuine. The hourly \
            entries log.head are shown only if --action selects them.
            """
    )

    @Argument(help: "The files of one log, in any order.", completion: .file())
    var files: [String]
    @OptionGroup var filter: AuditFilter
    @OptionGroup var output: FormatOptions

    /// Creates the command for the argument parser.
    package init() {}

    /// Prints the entries.
    package func run() throws {
        let filter = try self.filter.matcher(now: Date.now)
        var list = AuditList(format: self.output.format)
        var unreadable = 0
        for reader in try AuditCommand.failing({ () throws(AuditError) in try AuditLineReader.open(self.files) }) {
            while let line = try AuditCommand.failing({ () throws(AuditError) in try reader.next() }) {
                guard !line.bytes.isEmpty else { continue }
                guard let record = AuditRecord(line: line.bytes), let json = JSONText(line.bytes) else {
                    unreadable += 1
                    continue
                }
                if filter(record) { try list.add(record, json: json) }
            }
        }
        try list.end()
        if unreadable > 0 {
            Output.note("lines that are not entries: \(unreadable); `holdfast audit verify` says where")
        }
    }
}

/// The options that select entries.
package struct AuditFilter: ParsableArguments {
    @Option(name: .long, help: ArgumentHelp("Only entries of this actor; * matches any text.", valueName: "name"))
    var actor: String?
    @Option(name: .long, help: ArgumentHelp("Only this action, such as 'lock.*'.", valueName: "action"))
    var action: String?
    @Option(name: .long, help: ArgumentHelp("Only this lock or cache key; * matches any text.", valueName: "name"))
    var lock: String?
    @Option(
        name: .long,
        help: ArgumentHelp("Only entries since a time in UTC, such as 2026-01-31T14:00, or 2h ago.", valueName: "time")
    )
    var since: String?

    /// Creates the options for the argument parser.
    package init() {}

    /// Returns a function that tells whether an entry is selected.
    ///
    /// - Parameter now: The time of day.
    /// - Returns: The function.
    /// - Throws: `ValidationError` if a time cannot be read.
    func matcher(now: Date) throws -> (AuditRecord) -> Bool {
        func pattern(_ text: String?) -> ResourcePattern? { text.map { ResourcePattern(TerminalText.unescaped($0)) } }
        let (actor, action, lock) = (pattern(self.actor), pattern(self.action), pattern(self.lock))
        let since = try self.since.map { try Self.start($0, now: now) } ?? ""
        return { record in
            record.time >= since
                && actor?.matches(text: record.actor ?? "") ?? true
                && lock?.matches(text: record.resource ?? "") ?? true
                && action?.matches(text: record.action) ?? (record.action != "log.head")
        }
    }

    /// Reads a time or a duration before now.
    ///
    /// - Returns: The start of the times of entries, which sort like text.
    package static func start(_ text: String, now: Date) throws -> String {
        if text.wholeMatch(of: /[0-9]{4}-[0-9]{2}-[0-9]{2}([T ][0-9]{2}(:[0-9]{2}){0,2})?Z?/) != nil {
            return text.replacing(" ", with: "T").replacing("Z", with: "")
        }
        if !DurationText.looksLikeDate(text), let duration = try? DurationText.parse(text) {
            return (now - duration / .seconds(1)).formatted(Date.ISO8601FormatStyle(includingFractionalSeconds: true))
        }
        throw ValidationError("--since is a time such as 2026-01-31T14:00, or a duration such as 2h")
    }
}

/// Prints entries as they are read, so that a log of any length needs little memory.
private struct AuditList {
    /// The number of rows for which the widths of columns are adapted together.
    private static let rowsAtOnce = 500

    private let format: OutputFormat
    private let style = TerminalStyle.forOutput()
    private var table = TextTable([
        ("TIME", .left), ("ACTOR", .left), ("FROM", .left), ("ACTION", .left), ("RESOURCE", .left), ("OUTCOME", .left),
        ("REASON", .left), ("DETAILS", .left),
    ])
    private var count = 0

    init(format: OutputFormat) { self.format = format }

    mutating func add(_ record: AuditRecord, json: JSONText) throws {
        self.count += 1
        switch self.format {
        case .json: try Output.text((self.count == 1 ? "[" : ",") + json.line)
        case .jsonl: try Output.line(json.line)
        case .table:
            let details = (record.details ?? [:]).sorted { $0.key < $1.key }.map { "\($0.key)=\($0.value)" }
            self.table.append([
                record.time, record.actor ?? "-", record.address ?? "-", record.action, record.resource ?? "-",
                record.code.map { "\(record.outcome): \($0)" } ?? record.outcome, record.reason ?? "-",
                details.isEmpty ? "-" : details.joined(separator: " "),
            ])
            if self.count.isMultiple(of: Self.rowsAtOnce) { try self.printRows() }
        }
    }

    mutating func end() throws {
        switch self.format {
        case .json: try Output.line(self.count == 0 ? "[]" : "]")
        case .jsonl: break
        case .table: if self.count == 0 { Output.note("no entries match") } else { try self.printRows() }
        }
    }

    private mutating func printRows() throws {
        guard !self.table.isEmpty else { return }
        try Output.text(self.table.takeLines(style: self.style).joined(separator: "\n") + "\n")
    }
}
