// SPDX-License-Identifier: Apache-2.0

import HoldfastConsole
import HoldfastCore
import HoldfastSupport
import HoldfastSystem
import HoldfastViews

/// Reads the store and the keyboard for `holdfast top`, and draws the page.
struct TopLoop: Sendable {
    /// The time between two looks at the keyboard and the size of the terminal.
    private static let keyboardInterval: Duration = .milliseconds(30)

    let list: LockList
    let interval: Duration
    /// The number of reads after which it ends.
    let count: Int?
    /// The name of the store, safe for a terminal.
    let store: String

    /// Shows the locks until the user quits, or all reads are done.
    ///
    /// - Parameter read: Reads the locks.
    /// - Throws: ``CommandFailure``, `CancellationError`, and errors of a first read, which no later one may repair.
    func run(read: @escaping @Sendable () async throws -> [ResourceStatus]) async throws {
        let notice = WaitNotice(store: self.store)
        guard TerminalScreen.isAvailable() else { return try await self.print { try await notice.awaitingStore(read) } }
        // An unusable store is reported as by other commands, and not on the page.
        let first = try await notice.awaitingStore(read)
        let screen = try TerminalScreen()
        defer { screen.close() }
        try await withThrowingTaskGroup(of: Void.self) { group in
            let (events, inbox) = AsyncStream.makeStream(of: Input.self)
            defer { group.cancelAll() }
            group.addTask { try await Self.watch(screen, for: inbox) }
            group.addTask {
                while true {
                    try await Task.sleep(for: self.interval, clock: .continuous)
                    inbox.yield(.event(.tick))
                }
            }
            var (state, reads) = (TopState(list: self.list), 1)
            _ = state.handle(Self.event(first))
            let page = self.page
            try screen.draw(page.lines(of: state, size: screen.size))
            for await input in events {
                if case .event(let event) = input {
                    if case .read = event { reads += 1 }
                    for effect in state.handle(event) {
                        switch effect {
                        case .quit: return
                        case .read: group.addTask { inbox.yield(.event(await Self.result(of: read))) }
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

    private static func result(of read: @Sendable () async throws -> [ResourceStatus]) async -> TopState.Event {
        do {
            return Self.event(try await read())
        } catch let error as LockError {
            return .failed(TerminalText.escaped(error.message))
        } catch {
            return .failed("the read was cancelled")
        }
    }

    private static func event(_ resources: [ResourceStatus]) -> TopState.Event {
        .read(resources, at: BootTime.now, clock: WallClock.timeOfDay)
    }

    private var page: TopPage {
        let environment = Environment.process
        let locale = ["LC_ALL", "LC_CTYPE", "LANG"].compactMap { environment[$0] }.first { !$0.isEmpty } ?? ""
        let isUnicode = locale.lowercased().replacing("-", with: "").contains("utf8")
        return TopPage(store: self.store, interval: self.interval, style: .forOutput(), isUnicode: isUnicode)
    }

    /// Prints the list at each read, for a file or a pipe.
    private func print(read: @Sendable () async throws -> [ResourceStatus]) async throws {
        var (state, reads) = (TopState(list: self.list), 0)
        while true {
            let event = reads == 0 ? Self.event(try await read()) : await Self.result(of: read)
            _ = state.handle(event)
            reads += 1
            if let problem = state.problem {
                Output.note(problem)
            } else {
                try Output.line("\(state.clock)  \(TopPage.totals(of: state))")
                if !state.rows.isEmpty {
                    var table = TextTable(self.list.columns)
                    for row in state.rows { table.append(row.cells) }
                    for line in table.lines(style: .plain) { try Output.line(line) }
                }
                try Output.line("")
            }
            if let count = self.count, reads >= count { return }
            try await Task.sleep(for: self.interval, clock: .continuous)
        }
    }
}
