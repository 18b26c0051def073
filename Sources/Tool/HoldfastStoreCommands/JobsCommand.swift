// SPDX-License-Identifier: Apache-2.0

package import ArgumentParser
import Holdfast
import HoldfastAccess
import HoldfastAudit
import HoldfastCore
import HoldfastSystem
import HoldfastTerminal
import HoldfastViews

/// `holdfast jobs`.
package struct JobsCommand<Storage: StoreSource>: StoreCommand {
    /// The name and the help text.
    package static var configuration: CommandConfiguration {
        CommandConfiguration(
            commandName: "jobs",
            abstract: "List, run, retry, cancel and pause the scheduled jobs of Swift programs.",
            discussion: """
                Examples:
                  holdfast jobs
                  holdfast jobs --format json | jq -r '.[] | select(.overdue) | .name'
                  holdfast jobs --retry shop/report --wait
                  holdfast jobs --run shop/invoices --for 2027-04-30T22:00:00Z
                  holdfast jobs --catch-up shop/invoices
                  holdfast jobs --dismiss shop/invoices --for 2027-03-31T22:00:00Z
                  holdfast jobs --pause shop/report --reason "the bank is down"
                  holdfast jobs --forget old-report

                Times are in UTC unless they have an offset. A job is overdue from a minute after a time until it succeeds. Its run may take until \
                its atMost, or else an hour if the next time is not missed. A schedule is listed until seven days after the \
                next time that a process has recorded, or for a year if it has retries or a missedWindow.

                A time that has failed or was missed is open until it succeeds or you dismiss it. Name one job to \
                see all of them. --catch-up waits for each run, and stops at the first that does not succeed.

                --run and --retry return when one process has begun the run. They exit with 69 if none does within 12 s, with \
                75 if the job is running, and otherwise with 1 if it may have begun and, after --wait, has not succeeded.

                Outcomes:
                  running      a process holds the lock and runs the job
                  succeeded    the job returned and was not cancelled, or it committed its completion
                  failed       it threw an error, was cancelled, or its process died in three attempts
                  timedOut     it reached its time limit
                  interrupted  its process stopped or died; the next one restarts the run
                """
        )
    }

    @Argument(help: "The names of the jobs; * matches any text, ? one character.")
    var pattern = "*"
    @Option(name: .customLong("run"), help: ArgumentHelp("Run a job now, also while it is paused.", valueName: "name"))
    var runNow: String?
    @Option(
        name: .long,
        help: ArgumentHelp("Run a job again for an open time, by default the last that has failed.", valueName: "name")
    )
    var retry: String?
    @Option(name: .long, help: ArgumentHelp("Run all open times of a job, the oldest first.", valueName: "name"))
    var catchUp: String?
    @Option(name: .long, help: ArgumentHelp("Close the open times of a job without a run.", valueName: "name"))
    var dismiss: String?
    @Option(
        name: .customLong("for"),
        help: ArgumentHelp("With --run, --retry or --dismiss: one time of the schedule.", valueName: "time"),
        transform: { text in
            guard let time = JobView.time(in: text) else { throw ValidationError("write \(JobView.timeForm)") }
            return time
        }
    )
    var time: Int64?
    @Flag(
        name: .long,
        help: "With --run and --for: run a time although the record cannot know whether it has succeeded."
    )
    var force = false
    @Option(
        name: .long,
        help: ArgumentHelp("End the run of a job or its retries; its time stays open.", valueName: "name")
    )
    var cancel: String?
    @Flag(name: .long, help: "With --run or --retry, wait for the outcome.")
    var wait = false
    @Option(name: .long, help: ArgumentHelp("Begin no more runs of a job; needs --reason.", valueName: "name"))
    var pause: String?
    @Option(name: .long, help: ArgumentHelp("Let a paused job run from its next time on.", valueName: "name"))
    var resume: String?
    @Option(
        name: .long,
        help: ArgumentHelp("Remove the record of a job that no program has any more.", valueName: "name")
    )
    var forget: String?
    /// The store.
    @OptionGroup package var storage: Storage
    @OptionGroup var output: FormatOptions
    @OptionGroup var audit: AuditOptions

    /// Creates the command for the argument parser.
    package init() {}

    /// Checks that the options fit together.
    package func validate() throws {
        let changes = [self.runNow, self.retry, self.catchUp, self.dismiss, self.cancel, self.pause, self.resume]
            .compactMap(\.self)
        guard changes.count + (self.forget == nil ? 0 : 1) <= 1 else {
            throw ValidationError(
                "choose one of --run, --retry, --catch-up, --dismiss, --cancel, --pause, --resume and --forget"
            )
        }
        if self.time != nil, self.runNow ?? self.retry ?? self.dismiss == nil {
            throw ValidationError("--for needs --run, --retry or --dismiss")
        }
        if self.force, self.runNow == nil || self.time == nil { throw ValidationError("--force needs --run and --for") }
        if self.pattern != "*", !changes.isEmpty {
            throw ValidationError("name only one job")
        }
        if self.wait, self.runNow ?? self.retry == nil { throw ValidationError("--wait needs --run or --retry") }
        if self.pause != nil, (self.audit.reason ?? "").allSatisfy(\.isWhitespace) {
            throw ValidationError("--pause needs --reason, which tells others why the job does not run")
        }
    }

    /// Lists the schedules, or changes one.
    package func run() async throws {
        do {
            if let name = self.runNow ?? self.retry {
                return try await self.request(Resource(shown: name), for: self.time)
            }
            if let name = self.catchUp { return try await self.catchUp(Resource(shown: name)) }
            if let name = self.pause ?? self.resume { return try await self.setPause(of: Resource(shown: name)) }
            if let name = self.dismiss { return try await self.dismiss(Resource(shown: name)) }
            if let name = self.cancel { return try await self.cancel(Resource(shown: name)) }
            if let name = self.forget { return try await self.forget(Resource(shown: name)) }
            try await PartialListing.printing(self.list)
        } catch let refusal as JobControl.Refusal {
            let status =
                switch refusal.reason {
                case .noProcess: ExitStatus.unavailable
                case .busy: ExitStatus.notAcquired
                default: ExitStatus.failure
                }
            let hint = refusal.reason == .outcomeUnknown ? " with --force" : ""
            throw CommandFailure(status, message: TerminalText.escaped(refusal.description + hint))
        }
    }

    private func list() async throws {
        let pattern = ResourcePattern(shown: self.pattern)
        let jobs = try await self.storage.withExistingStore { service, _ in try await service.jobs() }
            .filter { pattern.matches($0.name) }
        switch self.output.format {
        case .table:
            let which = self.pattern == "*" ? "" : " with such a name"
            if jobs.isEmpty { return Output.note("no schedules\(which) are recorded in \(try self.storage.name())") }
            for line in JobView.table(jobs).lines(style: TerminalStyle.forOutput()) { try Output.line(line) }
            let open = jobs.flatMap { JobView.openNotes(of: $0, limit: jobs.count == 1 ? .max : 3) }
            for line in open { try Output.line(TerminalText.escaped(line)) }
            for note in jobs.compactMap(JobView.pauseNote) { Output.note(TerminalText.escaped(note)) }
        case .json, .jsonl: try self.output.writeJSON(jobs.map(JobView.json))
        }
    }

    /// Runs the times that are open now; a frequent job can miss further ones meanwhile.
    private func catchUp(_ name: Resource) async throws {
        let end = WallClock.sinceEpoch.components.seconds
        var start: Int64 = 0
        while let time = try await self.control(name, work: { [start] in try await $0.firstOpenTime(from: start) }),
            time <= end
        {
            // A run of the schedule can come in between.
            try await RetrySchedule(base: .seconds(2), cap: .seconds(2)).retrying(
                attempts: 30,
                while: { ($0 as? JobControl.Refusal)?.reason == .busy },
                sleep: { try await Task.sleep(for: $0) },
                { try await self.request(name, for: time) }
            )
            start = time + 1
        }
        if start == 0 { Output.note(TerminalText.escaped("'\(name.name)' has no open time that its record can name")) }
    }

    private func request(_ name: Resource, for time: Int64?) async throws {
        let isRetry = self.runNow == nil
        let change = AuditedChange(isRetry ? .jobRetry : .jobRun, of: name.name, details: [self.details])
        let taken = try await self.audit.recording(change) {
            try await self.control(name) { try await $0.run(isRetry: isRetry, for: time, isForced: self.force) }
        } results: { request in
            ["time": JobView.text(request.time) ?? ""]
        }
        let subject = "the run of '\(name.name)' for \(JobView.text(taken.time) ?? "")"
        guard self.wait || self.catchUp != nil else {
            return try self.print("\(subject) has begun", or: JobView.json(taken, of: name))
        }
        Output.note(TerminalText.escaped("\(subject) has begun"))
        let ended = try await self.control(name) { try await $0.awaitOutcome(of: taken) }
        try self.print(ended.outcome?.rawValue ?? "", or: JobView.json(ended, of: name))
        if ended.outcome == .succeeded, let error = ended.error {
            Output.note(TerminalText.escaped("it has thrown \(error)"))
        }
        guard ended.outcome != .succeeded else { return }
        let cause = ended.error ?? "it waits for a process to restart it"
        throw CommandFailure(
            ExitStatus.failure,
            message: TerminalText.escaped("\(subject) has not succeeded: \(cause)")
        )
    }

    /// The details of the audit log.
    private var details: [String: String] {
        ["time": JobView.text(self.time), "forced": self.force ? "true" : nil].compactMapValues(\.self)
    }

    private var actor: String {
        "\(Environment.process["SUDO_USER"] ?? AuditOptions.user)@\(ProcessIdentity.current(instance: 0).host)"
    }

    private func dismiss(_ name: Resource) async throws {
        let count = try await self.audit.recording(AuditedChange(.jobDismiss, of: name.name, details: [self.details])) {
            try await self.control(name) { try await $0.dismiss(self.time) }
        } results: { count in
            ["dismissed": "\(count)"]
        }
        let text = "dismissed \(count) open time\(count == 1 ? "" : "s") of '\(name.name)'"
        try self.print(
            text + (JobView.text(self.time).map { ": \($0)" } ?? ""),
            or: JobView.json(dismissed: count, for: self.time, of: name)
        )
    }

    private func cancel(_ name: Resource) async throws {
        let run = try await self.audit.recording(AuditedChange(.jobCancel, of: name.name, details: [[:]])) {
            try await self.control(name) { try await $0.cancel(by: self.actor) }
        } results: { run in
            ["time": JobView.text(run.time) ?? ""]
        }
        let end =
            run.outcome == .succeeded ? "has succeeded before it could be cancelled" : "has ended, and its time is open"
        try self.print(
            "the run of '\(name.name)' for \(JobView.text(run.time) ?? "") \(end)",
            or: JobView.json(run, of: name)
        )
    }

    private func setPause(of name: Resource) async throws {
        let isPaused = self.pause != nil
        let reason = self.audit.reason.map(ClientToken.hidingSecrets)
        let change = AuditedChange(isPaused ? .jobPause : .jobResume, of: name.name, details: [[:]])
        let hasChanged = try await self.audit.recording(change) {
            try await self.control(name) { try await $0.setPaused(isPaused, by: self.actor, reason: reason) }
        }
        let changed = isPaused ? "is paused; a run in progress goes on" : "is resumed"
        let unchanged = isPaused ? "was already paused" : "was not paused"
        try self.print(
            "'\(name.name)' \(hasChanged ? changed : unchanged)",
            or: JobView.json(isPaused: isPaused, hasChanged: hasChanged, of: name)
        )
    }

    private func forget(_ name: Resource) async throws {
        try await self.audit.recording(AuditedChange(.jobForget, of: name.name, details: [[:]])) {
            try await self.control(name) { try await $0.forget() }
        }
        try Output.line("forgot '\(TerminalText.escaped(name.name))'")
    }

    private func control<Result: Sendable>(
        _ name: Resource,
        work: @escaping @Sendable (JobControl) async throws -> Result
    ) async throws -> Result {
        try await self.storage.withExistingStore(waitsOnlyForStore: false) { service, _ in
            try await work(JobControl(of: name, on: service))
        }
    }

    private func print(_ text: String, or json: JSONValue) throws {
        try Output.line(self.output.format == .table ? TerminalText.escaped(text) : json.text)
    }
}
