// SPDX-License-Identifier: Apache-2.0

package import ArgumentParser
import Holdfast
import HoldfastConsole
import HoldfastCore
import HoldfastSupport
import HoldfastViews

/// `holdfast jobs`.
package struct JobsCommand: AsyncParsableCommand {
    /// The name and the help text.
    package static let configuration = CommandConfiguration(
        commandName: "jobs",
        abstract: "List the schedules of Swift programs, and how their last runs went.",
        discussion: """
            Examples:
              holdfast jobs
              holdfast jobs --format json | jq -r '.[] | select(.overdue) | .name'
              holdfast jobs --forget old-report

            Times are in UTC. A job is overdue from a minute after a time until it succeeds. Its run may take an hour \
            if the next time is not missed. A schedule is listed until seven days after the next time that a \
            process has recorded.

            Outcomes:
              running      a process holds the lock and runs the job
              succeeded    the job returned
              failed       it threw an error, or its process died in three attempts
              timedOut     it reached its time limit
              interrupted  its process stopped or died; the next one restarts the run
            """
    )

    @Argument(help: "The names of the jobs; * matches any text, ? one character.")
    var pattern = "*"
    @Option(
        name: .long,
        help: ArgumentHelp("Remove the record of a job that no program has any more.", valueName: "name")
    )
    var forget: String?
    @OptionGroup var storage: StoreOptions
    @OptionGroup var output: FormatOptions

    /// Creates the command for the argument parser.
    package init() {}

    /// Lists the schedules.
    package func run() async throws {
        if let name = self.forget { return try await self.forget(Resource(shown: name)) }
        let pattern = ResourcePattern(shown: self.pattern)
        let jobs = try await self.storage.withExistingStore { service, _ in try await service.jobs() }
            .filter { pattern.matches($0.name) }
        switch self.output.format {
        case .table:
            let which = self.pattern == "*" ? "" : " with such a name"
            if jobs.isEmpty { return Output.note("no schedules\(which) are recorded in \(try self.storage.name())") }
            for line in JobView.table(jobs).lines(style: TerminalStyle.forOutput()) { try Output.line(line) }
        case .json, .jsonl: try self.output.writeJSON(jobs.map(JobView.json))
        }
    }

    private func forget(_ name: Resource) async throws {
        let shown = TerminalText.escaped(name.name)
        guard try await self.storage.withExistingStore({ service, _ in try await service.forgetJob(name) }) else {
            throw CommandFailure(ExitStatus.failure, message: "'\(shown)' has no record (`holdfast jobs` lists them)")
        }
        try Output.line("forgot '\(shown)'")
    }
}
