// SPDX-License-Identifier: Apache-2.0

package import ArgumentParser
import Holdfast
import HoldfastCache
import HoldfastCore
import HoldfastSystem
import HoldfastTerminal
import HoldfastViews

/// `holdfast why`.
package struct WhyCommand<Storage: StoreSource>: StoreCommand {
    /// The name and the help text.
    package static var configuration: CommandConfiguration {
        CommandConfiguration(
            commandName: "why",
            abstract: "Explain why a lock is not free.",
            discussion: """
                Examples:
                  holdfast why nightly
                  holdfast why nightly --format json

                Shows the holders, the locks that they wait for themselves, and how to get the lock released. On Redis, a \
                wait is shown after it has lasted for 0.2 s.
                """
        )
    }

    @Argument(help: "The name of the lock.")
    var name: String
    /// The store.
    @OptionGroup package var storage: Storage
    @OptionGroup var output: FormatOptions

    /// Creates the command for the argument parser.
    package init() {}

    /// Prints the explanation.
    package func run() async throws {
        let resource = try Resource(shown: self.name)
        var view = try await self.storage.withExistingStore { _, store in
            let status = try await store.status(of: resource)
            var statuses: [ResourceStatus] = []
            if store.capabilities.showsWaits {
                for owner in status.holders.compactMap(\.owner) {
                    statuses += try await store.waits(of: owner, for: resource)
                }
            }
            var view = WhyView(resource, statuses: statuses + [status])
            view.blockingTransaction = try await (store as? any TransactionalStore)?.blockingTransaction(of: resource)
            return view
        }
        if view.isFree, resource.cachePath != nil {
            let claims = try await self.storage.claims { try await $0.claim(inPlaceOf: resource).map { [$0] } ?? [] }
            if let claim = claims.first { view = WhyView(claim: claim) }
        }
        if self.output.format == .table {
            if view.isFree { try Output.noteOnTerminal("looked in \(self.storage.name())") }
            for line in view.lines { try Output.line(line) }
        } else {
            try Output.line(view.json.text)
        }
    }
}
