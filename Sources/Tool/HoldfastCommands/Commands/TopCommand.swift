// SPDX-License-Identifier: Apache-2.0

package import ArgumentParser
import Holdfast
import HoldfastCache
import HoldfastConsole
import HoldfastCore
import HoldfastSystem
import HoldfastViews

/// `holdfast top`.
package struct TopCommand: AsyncParsableCommand {
    /// The name and the help text.
    package static let configuration = CommandConfiguration(
        commandName: "top",
        abstract: "Show holders, waiters, blockers and caches, live.",
        discussion: """
            Examples:
              holdfast top
              holdfast top 'invoices/*' --list blockers
              holdfast top --list caches
              holdfast top --count 1 | head

            Press ? for the keys. Without a terminal, each read prints a line with totals and a table, and \
            problems of health on standard error.

            BLOCKED counts all requests behind a holder, including indirect ones. For caches, + marks an incomplete \
            count, HITS is the share of reads that memory answered, and DEAD the number of dead letters.
            """
    )

    /// The lists of the page.
    enum List: String, CaseIterable, ExpressibleByArgument {
        case holders, waiters, blockers, caches
    }

    @Argument(help: "The names of the locks and caches; * matches any text, ? one character.")
    var pattern = "*"
    @Option(name: .long, help: "The list to begin with (default: holders, or caches if the store keeps no locks).")
    var list: List?
    @Option(
        name: .long,
        help: ArgumentHelp("The time between two reads, at least 100ms (default: 1s).", valueName: "duration"),
        transform: DurationText.parse
    )
    var interval: Duration = .seconds(1)
    @Option(name: .long, help: ArgumentHelp("End after this many reads.", valueName: "number"))
    var count: Int?
    @OptionGroup var storage: StoreOptions
    @OptionGroup var bus: BusOptions

    /// Creates the command for the argument parser.
    package init() {}

    /// Rejects values that make no sense.
    package func validate() throws {
        guard self.interval >= .milliseconds(100) else { throw ValidationError("--interval must be at least 100ms") }
        guard self.count ?? 1 > 0 else { throw ValidationError("--count must be at least 1") }
    }

    /// Shows the page until the user quits.
    package func run() async throws {
        let inbox = SignalInbox()
        let (pattern, storage) = (ResourcePattern(shown: self.pattern), self.storage)
        let url = try storage.url()
        let hasCaches = try storage.hasCaches()
        let contents: TopState.Contents = url.keepsLocks ? hasCaches ? .both : .locks : .caches
        let list = self.list.flatMap { LockList(rawValue: $0.rawValue) }
        let showsCaches = self.list == .caches
        guard list == nil || url.keepsLocks, !showsCaches || hasCaches else {
            let message = "\(try storage.name()) keeps no \(showsCaches ? "caches" : "locks")"
            throw CommandFailure(ExitStatus.configuration, message: message)
        }
        // A directory that does not exist yet is opened as soon as it does.
        let (opened, bus) = (OpenedCaches(), self.bus.url)
        _ = try BusOptions.open(hasCaches ? bus : nil)
        let loop = TopLoop(
            start: TopState(list: list ?? .holders, contents: contents, showsCaches: showsCaches),
            interval: self.interval,
            count: self.count,
            store: try storage.names(),
            caches: {
                var overview = try await opened.caches(of: storage, bus: bus).overview()
                overview.caches.removeAll { !pattern.matches(text: $0.name) }
                return overview
            },
            observe: { await .gather(locks: nil, caches: try? opened.caches(of: storage, bus: bus)) }
        )
        do {
            try await inbox.cancelling {
                guard url.keepsLocks else { return try await loop.run() }
                let evicting = try await storage.openIfEvicting()
                try await storage.keepLooking(at: evicting) { service in
                    var loop = loop
                    loop.locks = {
                        let showsLoads = hasCaches && pattern.mayMatchLoads
                        // The line on health tells if the tier fails.
                        async let claims = showsLoads ? try? opened.caches(of: storage, bus: bus).claims() : nil
                        var statuses: [ResourceStatus] = try await service.survey(pattern).reduce(into: []) {
                            if !LockService.isProbe($1.resource) { $0.append($1) }
                        }
                        statuses.add(claims: await claims ?? [], matching: pattern)
                        return statuses
                    }
                    let setup = Observations.setup(of: service)
                    loop.observe = {
                        await .gather(locks: service, caches: try? opened.caches(of: storage, bus: bus), setup: setup)
                    }
                    try await loop.run()
                }
            }
        } catch is CancellationError {
            throw CommandFailure(signal: inbox.received ?? SIGINT)
        }
    }
}

/// The caches of a store, from their first use on.
private actor OpenedCaches {
    private var opened: TierOperator?

    func caches(of storage: StoreOptions, bus: String?) throws -> TierOperator {
        self.opened = try self.opened ?? storage.cacheOperator(bus: bus)
        guard let opened = self.opened else {
            throw CommandFailure(ExitStatus.configuration, message: "the store keeps no caches")
        }
        return opened
    }
}
