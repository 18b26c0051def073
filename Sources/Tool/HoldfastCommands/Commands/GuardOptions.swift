// SPDX-License-Identifier: Apache-2.0

package import ArgumentParser
package import Holdfast
import HoldfastConsole
import HoldfastCore
import HoldfastSystem
import HoldfastViews

/// The options of `holdfast run` and `holdfast elect`, and the command to run.
package struct GuardOptions: ParsableArguments {
    /// The names of the locks.
    @Argument(
        help:
            "The names of the locks: 1 to 512 bytes, without control characters and braces."
    )
    package var names: [String]

    /// The options of the lock request.
    @OptionGroup package var lock: LockArguments
    /// The store.
    @OptionGroup package var storage: StoreOptions

    /// The kill margin.
    @Option(
        name: .long,
        help: ArgumentHelp(
            "How long before the end of the lease the command gets KILL, at most a quarter of the lease (default: 3 % of it). TERM comes earlier.",
            valueName: "duration"
        ),
        transform: DurationText.parse
    )
    package var killMargin: Duration?

    /// How long the lock stays held if the command ends sooner.
    @Option(
        name: .long,
        help: ArgumentHelp(
            "Keep the lock for at least this long, at most 24h, even if the command ends sooner: for cron jobs on several hosts whose clocks differ. Not for `elect`.",
            valueName: "duration"
        ),
        transform: DurationText.parse
    )
    package var atLeast: Duration?

    /// How long the command may keep the lock.
    @Option(
        name: .long,
        help: ArgumentHelp(
            "Stop the command when it has held the lock for this long: TERM, then KILL, before the lock passes on. `run` then exits with 124; `elect` waits for the lock again.",
            valueName: "duration"
        ),
        transform: DurationText.parse
    )
    package var atMost: Duration?

    /// A command line for the shell.
    @Option(
        name: [.customShort("c"), .customLong("command")],
        help: ArgumentHelp(
            "Run this line with $SHELL -c instead of a command after --, as flock does. For one lock only.",
            valueName: "line"
        )
    )
    package var shellLine: String?

    /// The exit code if the lock was not acquired.
    @Option(
        name: [.customShort("E", allowingJoined: true), .long],
        help: ArgumentHelp(
            "The exit code if the lock was not acquired in time, or because of a deadlock (default: 75 and 77).",
            valueName: "number"
        )
    )
    package var conflictExitCode: UInt8?

    /// A reaction to deadlocks.
    package enum Deadlocks: String, Sendable, CaseIterable, ExpressibleByArgument {
        /// End one of the requests.
        case detect
        /// Print a message, and continue to wait.
        case report
        /// Do not detect deadlocks.
        case off
    }

    /// The reaction to deadlocks.
    @Option(
        name: .long,
        help: ArgumentHelp(
            "What to do if commands wait for each other's locks. detect: one of them exits with 77. report: print a message and continue to wait. off: do nothing.",
            valueName: "policy"
        )
    )
    package var deadlocks = Deadlocks.detect

    /// Creates the options for the argument parser.
    package init() {}

    /// The command and its arguments after the first `--`, byte for byte, or the shell with the line of `-c`.
    ///
    /// They do not come from the parser, which changes bytes that are not UTF-8.
    var command: [CText] {
        guard let line = self.shellLine else { return Array(CText.arguments.drop { $0 != .terminator }.dropFirst()) }
        let shell = Environment.process["SHELL"].flatMap { $0.isEmpty ? nil : $0 } ?? "/bin/sh"
        return [shell, "-c", line].map { CText($0) }
    }

    /// The settings of the lock request.
    var request: LockOptions {
        var options = self.lock.options(label: self.command.first?.lastPathComponent)
        options.atMost = self.atMost
        return options
    }

    /// The margins for the lease that is requested.
    var margins: KillMargins {
        get throws { try KillMargins(lease: self.request.lease(orElse: self.lock.lease), killMargin: self.killMargin) }
    }

    /// The name under which others see this program, if it is not the usual one.
    private var program: String? { self.atLeast.flatMap { $0 > .zero ? MinimumHold.program(keeping: $0) : nil } }

    /// Runs work with a session and a lock service that are configured by the options.
    ///
    /// - Parameters:
    ///   - isStandby: Whether the session waits to become a leader.
    ///   - work: The work.
    /// - Returns: The result of the work.
    /// - Throws: ``CommandFailure`` if there is no command or an option is wrong, or the error of the work.
    package func run(
        asStandby isStandby: Bool = false,
        _ work: @escaping @Sendable (RunSession, LockService) async throws -> RunSession.Outcome
    ) async throws -> RunSession.Outcome {
        let resources = try self.checkedResources()
        let observer = self.deadlocks == .report ? DeadlockNotes() : nil
        var inherited = Inheritance.read(label: self.request.label, program: self.program)
        while true {
            do {
                let session = try RunSession(
                    options: self,
                    resources: resources,
                    inherited: inherited,
                    isStandby: isStandby
                )
                let configuration = try self.configuration(inheriting: inherited)
                return try await self.storage.withService(configuration: configuration, observer: observer) {
                    service,
                    _ in
                    try await work(session, service)
                }
            } catch let ended as OuterRun.Ended {
                // A new service waits for that lock like any other process, and does not take the wait for a deadlock.
                inherited?.holding.removeAll { $0 == ended.reference }
                if inherited?.holding.isEmpty == true { inherited = nil }
            } catch let failure as CommandFailure {
                throw self.translated(failure)
            } catch let error as LockError {
                throw self.translated(CommandFailure(error))
            }
        }
    }

    /// Applies `--conflict-exit-code` to a failure to acquire the lock.
    private func translated(_ failure: CommandFailure) -> CommandFailure {
        guard let code = self.conflictExitCode, [ExitStatus.notAcquired, ExitStatus.deadlock].contains(failure.status)
        else { return failure }
        return CommandFailure(Int32(code), message: failure.message)
    }

    /// The configuration of the lock service.
    private func configuration(inheriting inherited: InheritedOwner?) throws -> LockServiceConfiguration {
        var configuration = LockServiceConfiguration()
        configuration.timeline = try self.margins.policy
        configuration.outageTimeout = self.lock.outageLimit
        configuration.shortestRequest = LockArguments.shortestRequest
        configuration.inherited = inherited
        configuration.program = self.program
        switch self.deadlocks {
        case .detect: break
        case .report: configuration.deadlocks = .report(after: configuration.deadlocks.delay ?? .zero)
        case .off: configuration.deadlocks = .off
        }
        return configuration
    }

    /// Checks the options, and returns the locks.
    ///
    /// - Throws: ``CommandFailure`` if there is no command or an option is wrong.
    private func checkedResources() throws -> [Resource] {
        // A second name beside -c is more likely a command whose -- was forgotten, as in `run nightly grep -c x`.
        guard self.shellLine == nil || self.names.count == 1 && !CText.arguments.contains(.terminator) else {
            throw CommandFailure(
                ExitStatus.usage,
                message: "-c takes one lock and one quoted line, without --; otherwise write: NAME ... -- sh -c 'LINE'"
            )
        }
        guard !self.command.isEmpty else {
            throw CommandFailure(
                ExitStatus.usage,
                message: "no command is given; write it after --, as in: holdfast run NAME -- COMMAND"
            )
        }
        if try self.storage.url() == .memory { Output.note("a lock in memory does not exclude other processes") }
        guard self.atLeast ?? .zero <= Limits.maximumLease else {
            throw CommandFailure(ExitStatus.configuration, message: "--at-least is 24h at most")
        }
        if let atMost = self.atMost, atMost <= .zero || atMost < self.atLeast ?? .zero {
            throw CommandFailure(
                ExitStatus.configuration,
                message: "--at-most must be above 0, and not shorter than --at-least"
            )
        }
        let resources = try self.names.map { try Resource(shown: $0) }
        guard resources.count == 1 || !self.lock.barging else {
            throw CommandFailure(
                ExitStatus.configuration,
                message: "--barging can be used with one lock only"
            )
        }
        return resources
    }
}
