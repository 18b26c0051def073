// SPDX-License-Identifier: Apache-2.0

package import ArgumentParser
package import Holdfast
import HoldfastCache
package import HoldfastCore
import HoldfastSystem
import HoldfastTerminal
import HoldfastViews

/// `holdfast ls`.
package struct ListCommand<Storage: StoreSource>: StoreCommand {
    /// The name and the help text.
    package static var configuration: CommandConfiguration {
        CommandConfiguration(
            commandName: "ls",
            abstract: "List locks and their holders.",
            discussion: """
                Examples:
                  holdfast ls
                  holdfast ls 'invoices/*' --format json | jq -r '.[].resource'

                A process that loads a key of a shared cache holds cache/NAME/KEY.
                """
        )
    }

    @Argument(help: "The names of the locks; * matches any text, ? one character.")
    var pattern = "*"
    /// The store.
    @OptionGroup package var storage: Storage
    @OptionGroup var output: FormatOptions

    /// Creates the command for the argument parser.
    package init() {}

    /// Lists the locks.
    package func run() async throws { try await PartialListing.printing(self.list) }

    private func list() async throws {
        let pattern = ResourcePattern(shown: self.pattern)
        var statuses = try await self.storage.withExistingStore { service, _ in try await service.found(pattern) }
        if pattern.mayMatchLoads {
            statuses.add(claims: try await self.storage.claims { try await $0.allClaims() }, matching: pattern)
        }
        statuses.sort { $0.resource < $1.resource }
        switch self.output.format {
        case .table:
            if statuses.isEmpty { return Output.note(try self.storage.absence(ofLocksMatching: self.pattern)) }
            let style = TerminalStyle.forOutput()
            for line in StatusView.holders(statuses).lines(style: style) { try Output.line(line) }
        case .json, .jsonl: try self.output.writeJSON(statuses.map(StatusView.json))
        }
    }
}

extension [ResourceStatus] {
    /// Adds the claims of loads as locks, unless a process has the lock of the same key too, as version 0.6 can.
    package mutating func add(claims: [ResourceStatus], matching pattern: ResourcePattern) {
        let locked = Set(self.map(\.resource))
        self += claims.filter { pattern.matches($0.resource) && !locked.contains($0.resource) }
    }
}

extension LockService {
    /// The locks that are not free.
    ///
    /// Prints a message if the user has no permission to read some of them.
    package func found(_ pattern: ResourcePattern) async throws -> [ResourceStatus] {
        var statuses: [ResourceStatus] = []
        var pages = self.survey(pattern).makeAsyncIterator()
        while let status = try await pages.next() { statuses.append(status) }
        if pages.hidden > 0 {
            let nodes = pages.hidden == 1 ? "one node" : "\(pages.hidden) nodes"
            Output.note("the list is incomplete: this user has no permission to read \(nodes) of the store")
        }
        return statuses
    }
}

extension StoreSource {
    /// Returns the note of a command that has found no lock.
    package func absence(ofLocksMatching pattern: String) throws -> String {
        guard pattern != "*" else { return "no locks are held in \(try self.name())" }
        let shown = TerminalText.escaped(pattern)
        let hint = pattern.contains("*") ? "" : "; for all names that begin so, write \(ShellText.quoted(shown + "*"))"
        return "no locks are held in \(try self.name()) that match \(ShellText.quoted(shown))\(hint)"
    }
}
