// SPDX-License-Identifier: Apache-2.0

package import ArgumentParser
import Holdfast
import HoldfastConsole
import HoldfastCore
import HoldfastSystem
import HoldfastViews

/// `holdfast graph`.
package struct GraphCommand: AsyncParsableCommand {
    /// The formats of the graph.
    package enum Format: String, Sendable, CaseIterable, ExpressibleByArgument {
        /// Text for people.
        case text
        /// The DOT language of Graphviz.
        case dot
        /// Mermaid.
        case mermaid
        /// JSON.
        case json
    }

    /// The name and the help text.
    package static let configuration = CommandConfiguration(
        commandName: "graph",
        abstract: "Show which processes wait for which locks, and mark deadlocks.",
        discussion: """
            Examples:
              holdfast graph
              holdfast graph 'invoices/*' --format dot | dot -Tsvg > waits.svg
              holdfast graph --format mermaid

            Arrows lead from a waiter to the lock, and from the lock to its holder. The locks are read page by page, \
            so changes in the meantime can show a deadlock that does not exist: run the command again to be sure.

            Exits with 77 if there is a deadlock.
            """
    )

    @Argument(help: "The names of the locks; * matches any text, ? one character.")
    var pattern = "*"
    @Option(name: .long, help: "Print text, or a diagram for Graphviz (dot) or Mermaid, or JSON.")
    var format: Format = .text
    @OptionGroup var storage: StoreOptions

    /// Creates the command for the argument parser.
    package init() {}

    /// Prints the graph.
    package func run() async throws { try await PartialListing.printing(self.printGraph) }

    private func printGraph() async throws {
        let pattern = ResourcePattern(shown: self.pattern)
        let statuses = try await self.storage.withExistingStore { service, _ in
            try await service.found(pattern)
        }
        let view = WaitGraphView(statuses)
        switch self.format {
        case .text:
            if statuses.isEmpty { Output.note(try self.storage.absence(ofLocksMatching: self.pattern)) }
            for line in view.lines(style: TerminalStyle.forOutput()) { try Output.line(line) }
        case .dot: try Output.line(view.dot)
        case .mermaid: try Output.line(view.mermaid)
        case .json: try Output.line(view.json.text)
        }
        if view.hasDeadlock { throw CommandFailure(ExitStatus.deadlock) }
    }
}
