// SPDX-License-Identifier: Apache-2.0

package import ArgumentParser
import Holdfast
import HoldfastConsole
import HoldfastCore
import HoldfastSupport
import HoldfastSystem
package import HoldfastViews

extension LockList: ExpressibleByArgument {}

/// `holdfast top`.
package struct TopCommand: AsyncParsableCommand {
    /// The name and the help text.
    package static let configuration = CommandConfiguration(
        commandName: "top",
        abstract: "Show holders, waiters and who blocks most others, live.",
        discussion: """
            Examples:
              holdfast top
              holdfast top 'invoices/*' --list blockers
              holdfast top --count 1 | head

            Press ? for the keys. Without a terminal, each read prints a line with totals and a table.
            """
    )

    @Argument(help: "The names of the locks; * matches any text, ? one character.")
    var pattern = "*"
    @Option(name: .long, help: "The list to begin with.")
    var list: LockList = .holders
    @Option(
        name: .long,
        help: ArgumentHelp("The time between two reads, at least 100ms (default: 1s).", valueName: "duration"),
        transform: DurationText.parse
    )
    var interval: Duration = .seconds(1)
    @Option(name: .long, help: ArgumentHelp("End after this many reads.", valueName: "number"))
    var count: Int?
    @OptionGroup var storage: StoreOptions

    /// Creates the command for the argument parser.
    package init() {}

    /// Rejects values that make no sense.
    package func validate() throws {
        guard self.interval >= .milliseconds(100) else { throw ValidationError("--interval must be at least 100ms") }
        guard self.count ?? 1 > 0 else { throw ValidationError("--count must be at least 1") }
    }

    /// Shows the locks until the user quits.
    package func run() async throws {
        let inbox = SignalInbox()
        let (pattern, storage) = (ResourcePattern(shown: self.pattern), self.storage)
        let loop = TopLoop(list: self.list, interval: self.interval, count: self.count, store: try storage.name())
        do {
            try await inbox.cancelling {
                try await storage.withService { service, _ in
                    try await loop.run { try await service.survey(pattern).reduce(into: []) { $0.append($1) } }
                }
            }
        } catch is CancellationError {
            throw CommandFailure(signal: inbox.received ?? SIGINT)
        }
    }
}
