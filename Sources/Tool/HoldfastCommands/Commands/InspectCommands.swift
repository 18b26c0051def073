// SPDX-License-Identifier: Apache-2.0

package import ArgumentParser
import Holdfast
import HoldfastAudit
import HoldfastConsole
import HoldfastCore
import HoldfastSystem
import HoldfastViews

/// `holdfast show`.
package struct ShowCommand: AsyncParsableCommand {
    /// The name and the help text.
    package static let configuration = CommandConfiguration(
        commandName: "show",
        abstract: "Show the holders and waiters of a lock."
    )

    @Argument(help: "The name of the lock.")
    var name: String
    @OptionGroup var storage: StoreOptions
    @OptionGroup var output: FormatOptions

    /// Creates the command for the argument parser.
    package init() {}

    /// Prints the lock.
    package func run() async throws {
        let resource = try Resource(shown: self.name)
        let status = try await self.storage.withExistingStore { service, _ in try await service.status(of: resource) }
        guard self.output.format == .table else { return try Output.line(StatusView.json(status).text) }
        if status.isFree {
            try Output.noteOnTerminal("looked in \(self.storage.name())")
            return try Output.line(WhyView.absence(of: resource))
        }
        let style = TerminalStyle.forOutput()
        for line in StatusView.holders([status]).lines(style: style) { try Output.line(line) }
        let waiters = StatusView.waiters(status)
        if waiters.isEmpty { return }
        try Output.line("")
        for line in waiters.lines(style: style) { try Output.line(line) }
    }
}

/// `holdfast watch`.
package struct WatchCommand: AsyncParsableCommand {
    /// The name and the help text.
    package static let configuration = CommandConfiguration(
        commandName: "watch",
        abstract: "Print changes of locks as they happen.",
        discussion: """
            Example:
              holdfast watch 'invoices/*' --format jsonl

            Reads the store at an interval and prints the differences, until it is interrupted. Changes that are \
            undone between two reads are not shown.

            Events:
              acquired  a process holds the lock
              ended     a process does not hold the lock any more, for any reason
              waiting   a process waits for the lock
              left      a process stopped waiting without getting the lock
              resting   the lock is blocked for its lock delay, because its holder vanished
            """
    )

    @Argument(help: "The names of the locks; * matches any text, ? one character.")
    var pattern = "*"
    @Option(
        name: .long,
        help: ArgumentHelp("The time between two reads, at least 10ms (default: 250ms).", valueName: "duration"),
        transform: DurationText.parse
    )
    var interval: Duration = .milliseconds(250)
    @OptionGroup var storage: StoreOptions
    @OptionGroup var output: FormatOptions

    /// Creates the command for the argument parser.
    package init() {}

    /// Prints the changes.
    package func run() async throws {
        guard self.interval >= .milliseconds(10) else {
            throw CommandFailure(ExitStatus.configuration, message: "--interval must be at least 10ms")
        }
        let (pattern, interval, format) = (ResourcePattern(shown: self.pattern), self.interval, self.output.format)
        let notice = WaitNotice(store: try self.storage.name())
        try await self.storage.keepLooking { service in
            var before: [Resource: ResourceStatus] = [:]
            var isFirst = true
            var isAway = false
            while true {
                let after: [Resource: ResourceStatus]
                do {
                    after = try await notice.awaitingStore {
                        try await service.survey(pattern).reduce(into: [:]) { $0[$1.resource] = $1 }
                    }
                } catch let error as LockError where !isFirst && error.isWaitedOut(afterSuccess: true) {
                    // Changes during the outage are reported as one difference afterwards.
                    if !isAway { Output.note("the store does not answer; trying again until it answers") }
                    isAway = true
                    try await Task.sleep(for: interval, clock: .continuous)
                    continue
                }
                if isAway { Output.note("the store answers again") }
                (isFirst, isAway) = (false, false)
                for change in StatusChange.between(before, and: after) {
                    try Output.line(format == .table ? Self.line(change) : Self.json(change).text)
                }
                before = after
                try await Task.sleep(for: interval, clock: .continuous)
            }
        }
    }

    private static func line(_ change: StatusChange) -> String {
        let who = change.owner.map { "  \($0)" } ?? ""
        return "\(WallClock.timeOfDay)  \(change.kind.rawValue)  \(TerminalText.escaped(change.resource.name + who))"
    }

    private static func json(_ change: StatusChange) -> JSONValue {
        .object([
            "time": .string(WallClock.timestamp),
            "event": .string(change.kind.rawValue),
            "resource": .string(change.resource.name),
            "who": change.details,
        ])
    }
}

/// `holdfast revoke`.
package struct RevokeCommand: AsyncParsableCommand {
    /// The name and the help text.
    package static let configuration = CommandConfiguration(
        commandName: "revoke",
        abstract: "Ask the holders to release a lock, or take it away.",
        discussion: """
            Examples:
              holdfast revoke nightly
              holdfast revoke nightly --force

            Without --force, the holders are asked: a command under `holdfast run` gets TERM, and a program gets an \
            event. Most other lock libraries cannot be asked.

            With --force, the next waiter gets the lock at once. The holders are told, but they can continue to write \
            for a moment. Make sure that they have stopped, or that what they write to checks fencing tokens.

            Exits with 1 if nobody holds the lock, or if no holder can be asked.
            """
    )

    @Argument(help: "The name of the lock.")
    var name: String
    @Flag(name: .long, help: "Take the lock away from its holders.")
    var force = false
    @OptionGroup var storage: StoreOptions
    @OptionGroup var audit: AuditOptions

    /// Creates the command for the argument parser.
    package init() {}

    /// Revokes the lock.
    package func run() async throws {
        let (resource, force) = (try Resource(shown: self.name), self.force)
        let change = AuditedChange(force ? .forceRelease : .revoke, of: resource.name, details: [[:]])
        let holders = try await self.audit.recording(change) {
            try await self.revoke(resource)
        } results: { holders in
            ["holders": holders.map(\.name).joined(separator: ", ")]
        }
        for holder in holders {
            let name = holder.owner?.description ?? holder.name
            try Output.line("\(force ? "took" : "asked") \(TerminalText.escaped(name))")
            if force, holder.owner != nil, let note = holder.note { Output.note(TerminalText.escaped(note)) }
            guard !force, let process = holder.owner?.process, process.isDetached || LocalProcess.hasEnded(process)
            else { continue }
            let end = holder.remaining.map { " in \(DurationText.short($0))" } ?? " with its lease"
            Output.note(
                WhyView.purpose(of: holder, on: resource, hasEnded: true)
                    ?? "this process has ended; the lock is free\(end) unless a script renews it, or with --force"
            )
        }
    }

    /// Revokes a lock, and returns its holders.
    private func revoke(_ resource: Resource) async throws -> [Holder] {
        let force = self.force
        let shown = TerminalText.escaped(self.name)
        let (holders, reached) = try await self.storage.asking { service, _ in
            guard !force else {
                let holders = try await service.forceRelease(resource)
                return (holders, holders.count)
            }
            let reply = try await service.revoke(resource)
            return (reply.asked, reply.reached)
        }
        guard !holders.isEmpty else {
            throw CommandFailure(
                ExitStatus.failure,
                message: "'\(shown)' is not held (`holdfast ls` lists the held locks)"
            )
        }
        // Holdfast's own holders learn of the request at their next renewal at the latest.
        guard reached > 0 || holders.contains(where: { $0.owner != nil }) else {
            let names = holders.map { TerminalText.escaped($0.name) }.joined(separator: ", ")
            throw CommandFailure(
                ExitStatus.failure,
                message:
                    "'\(shown)' is held by \(names), which cannot be asked to release it; to take the lock away: "
                    + "holdfast revoke \(ShellText.quoted(resource.name)) --force"
            )
        }
        return holders
    }
}
