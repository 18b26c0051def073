// SPDX-License-Identifier: Apache-2.0

import HoldfastCache
import HoldfastConsole
import HoldfastCore
import HoldfastSystem
import HoldfastViews

/// Reads the store and the keyboard for `holdfast top`, and draws the page.
struct TopLoop: Sendable {
    /// The time between two looks at the keyboard and the size of the terminal.
    private static let keyboardInterval: Duration = .milliseconds(30)

    /// The state before the first read.
    let start: TopState
    let interval: Duration
    /// The number of reads after which it ends.
    let count: Int?
    /// The name of the store, safe for a terminal.
    let store: String
    /// Reads the locks.
    var locks: @Sendable () async throws -> [ResourceStatus] = { [] }
    /// Reads the caches.
    let caches: @Sendable () async throws -> CacheOverview
    /// Looks at all that decides on health.
    var observe: @Sendable () async -> Observations

    /// Shows the page until the user quits, or all reads are done.
    ///
    /// - Throws: ``CommandFailure``, `CancellationError`, and errors of a first read, which no later one may repair.
    func run() async throws {
        // An unusable store is reported as by other commands, and not on the page.
        let first = try await WaitNotice(store: self.store).awaitingStore {
            try await self.read(caches: self.start.showsCaches)
        }
        guard TerminalScreen.isAvailable() else { return try await self.print(first) }
        let screen = try TerminalScreen()
        defer { screen.close() }
        try await withThrowingTaskGroup(of: Void.self) { group in
            let (events, inbox) = AsyncStream.makeStream(of: Input.self)
            defer { group.cancelAll() }
            group.addTask { try await Self.watch(screen, for: inbox) }
            group.addTask {
                while true {
                    let start = ContinuousClock.now
                    inbox.yield(.event(.health(HealthVerdict(await self.observe()))))
                    // Processes that fall silent are noticed only if they are asked every few seconds.
                    let pause: Duration = max(.seconds(2), start.duration(to: .now) * 2)
                    try await Task.sleep(for: pause, clock: .continuous)
                }
            }
            group.addTask {
                while true {
                    try await Task.sleep(for: self.interval, clock: .continuous)
                    inbox.yield(.event(.tick))
                }
            }
            var (state, reads) = (self.start, 1)
            _ = state.handle(first)
            let page = self.page
            try screen.draw(page.lines(of: state, size: screen.size))
            for await input in events {
                if case .event(let event) = input {
                    if case .read = event { reads += 1 } else if case .caches = event { reads += 1 }
                    for effect in state.handle(event) {
                        switch effect {
                        case .quit: return
                        case .read, .readCaches:
                            group.addTask { inbox.yield(.event(await self.result(ofCaches: effect == .readCaches))) }
                        }
                    }
                }
                try screen.draw(page.lines(of: state, size: screen.size))
                if let count = self.count, reads >= count { return }
            }
            try Task.checkCancellation()
        }
    }

    /// What the loop waits for.
    private enum Input: Sendable {
        case event(TopState.Event)
        /// The terminal has another size, or shows the page again.
        case redraw
    }

    private static func watch(_ screen: TerminalScreen, for inbox: AsyncStream<Input>.Continuation) async throws {
        var keys = TerminalKeyReader()
        var size = screen.size
        while true {
            guard let bytes = screen.input() else { return inbox.finish() }
            for key in keys.keys(in: bytes) { inbox.yield(.event(.key(key))) }
            if screen.resumeAfterStop() || screen.size != size { inbox.yield(.redraw) }
            size = screen.size
            try await Task.sleep(for: Self.keyboardInterval, clock: .continuous)
        }
    }

    /// Reads the caches or the locks.
    private func read(caches isCaches: Bool) async throws -> TopState.Event {
        if isCaches { return .caches(try await self.caches(), clock: WallClock.timeOfDay) }
        let listing = PartialListing()
        let locks = try await listing.run(self.locks)
        return .read(locks, at: BootTime.now, clock: WallClock.timeOfDay, warning: listing.warning)
    }

    private func result(ofCaches isCaches: Bool) async -> TopState.Event {
        do {
            return try await self.read(caches: isCaches)
        } catch {
            let message =
                (error as? LockError)?.message ?? (error as? CacheError)?.message ?? (error as? CommandFailure)?.message
            return .failed(TerminalText.escaped(message ?? "the read was cancelled"))
        }
    }

    private var page: TopPage {
        let environment = Environment.process
        let locale = ["LC_ALL", "LC_CTYPE", "LANG"].compactMap { environment[$0] }.first { !$0.isEmpty } ?? ""
        let isUnicode = locale.lowercased().replacing("-", with: "").contains("utf8")
        return TopPage(store: self.store, interval: self.interval, style: .forOutput(), isUnicode: isUnicode)
    }

    /// Prints the list at each read, for a file or a pipe.
    private func print(_ first: TopState.Event) async throws {
        var (state, reads) = (self.start, 0)
        while true {
            let event =
                reads == 0
                ? first
                : await WaitNotice(store: self.store).awaitingStore {
                    await self.result(ofCaches: self.start.showsCaches)
                }
            _ = state.handle(event)
            reads += 1
            if let problem = state.problem {
                Output.note(problem)
            } else {
                try Output.line("\(state.clock)  \(TopPage.totals(of: state))")
                var table = TextTable(state.showsCaches ? CacheTables.columns : state.list.columns)
                for row in state.rows { table.append(row.cells) }
                if let overview = state.caches {
                    for cache in state.cacheRows { table.append(CacheTables.row(for: cache)) }
                    for line in CacheTables.advice(on: state.cacheRows) { Output.note(line) }
                    for problem in overview.problems { Output.note(TerminalText.escaped(problem)) }
                }
                if !table.isEmpty { for line in table.lines(style: .plain) { try Output.line(line) } }
                let verdict = HealthVerdict(await self.observe())
                if verdict.problems.contains(where: { $0.kind != .checking }) {
                    for line in TopPage.sentences(of: verdict) { Output.note(line) }
                }
                try Output.line("")
            }
            if let count = self.count, reads >= count { return }
            try await Task.sleep(for: self.interval, clock: .continuous)
        }
    }
}
