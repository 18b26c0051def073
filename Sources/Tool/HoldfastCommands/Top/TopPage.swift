// SPDX-License-Identifier: Apache-2.0

import Holdfast
import HoldfastCache
package import HoldfastConsole
import HoldfastCore
package import HoldfastSystem
import HoldfastViews

/// Draws the page of `holdfast top`.
package struct TopPage: Sendable {
    private static let help = [
        "1 2 3       holders, waiters, blockers (who keeps others waiting and does not wait)",
        "4           caches, if the store keeps them; Enter shows the processes, hot keys and dead letters of one",
        "Enter       one lock: its holders, waiters, changes, and why it is not free",
        "arrows j k  select a lock; also Page Up, Page Down, Home and End",
        "/           show only locks, processes and labels that contain a string; * and ? are wildcards",
        "Esc         go back, or show all again",
        "s           change the order",
        "Space       pause, and go on",
        "q           go back, or quit",
        "",
        "The store is read at an interval. Locks that were held only between two reads are not shown or counted.",
    ]

    private let store: String
    private let interval: Duration
    private let style: TerminalStyle
    private let isUnicode: Bool

    /// Creates a page.
    ///
    /// - Parameters:
    ///   - store: The name of the store, safe for a terminal.
    ///   - interval: The time between two reads.
    ///   - style: Whether colors are used.
    ///   - isUnicode: Whether the terminal shows more than ASCII.
    package init(store: String, interval: Duration, style: TerminalStyle, isUnicode: Bool) {
        self.store = store
        self.interval = interval
        self.style = style
        self.isUnicode = isUnicode
    }

    /// One line with the number of holders and waiters.
    package static func totals(of state: TopState) -> String {
        if state.showsCaches { return state.caches.map(CacheTables.totals) ?? "reading the store" }
        guard let overview = state.overview else { return "reading the store" }
        func count(_ number: Int, of name: String) -> String { "\(number) \(name)\(number == 1 ? "" : "s")" }
        var parts = [count(overview.holders, of: "holder"), count(overview.waiters, of: "waiter")]
        if let wait = overview.oldestWait { parts[1] += " (up to \(DurationText.short(wait)))" }
        if !overview.deadlocks.isEmpty { parts.append(count(overview.deadlocks.count, of: "deadlock").uppercased()) }
        if let rate = state.history.rate() { parts.append("\(Self.decimal(rate)) acquired/s") }
        return (state.warning.map { "\($0); " } ?? "") + parts.joined(separator: ", ")
    }

    private static func decimal(_ number: Double) -> String {
        let tenths = Int((number * 10).rounded())
        return number >= 100 ? "\(tenths / 10)" : "\(tenths / 10).\(tenths % 10)"
    }

    /// The lines of the page, which fit into the terminal.
    package func lines(of state: TopState, size: TerminalSize) -> [String] {
        let hasDeadlock = !state.showsCaches && state.overview?.deadlocks.isEmpty == false
        let totals = self.fitted(Self.totals(of: state), to: size)
        var lines = [
            self.fitted(self.title(of: state, columns: size.columns), to: size),
            hasDeadlock ? self.style.red(totals) : totals,
            self.fitted(self.menu(of: state), to: size),
        ]
        let health = state.health.map { Array(self.lines(of: $0, size: size).prefix(size.lines / 5)) } ?? []
        let room = max(1, size.lines - lines.count - 1 - health.count)
        switch state.cover {
        case .help: lines += Self.help.map { self.fitted($0, to: size) }.prefix(room)
        case .lock(let resource):
            lines += self.lock(resource, of: state, columns: size.columns).map { self.fitted($0, to: size) }.prefix(
                room
            )
        case .cache(let name):
            lines += self.cache(name, of: state, columns: size.columns).map { self.fitted($0, to: size) }.prefix(room)
        case nil where state.showsCaches: lines += self.caches(of: state, room: room, size: size)
        case nil: lines += self.list(of: state, room: room, size: size)
        }
        let blank = max(0, size.lines - 1 - health.count - lines.count)
        lines = lines.prefix(max(0, size.lines - 1)) + Array(repeating: "", count: blank)
        return lines + health + [self.footer(of: state, size: size)]
    }

    /// A line for each problem of a verdict, with its next step.
    static func sentences(of verdict: HealthVerdict) -> [String] {
        verdict.shown.map { TerminalText.escaped("\($0.status): \($0.summary). Next: \($0.nextStep)") }
    }

    private func lines(of verdict: HealthVerdict, size: TerminalSize) -> [String] {
        guard verdict.status != .well else {
            return [self.style.green(self.fitted("health: \(verdict.textIfWell)", to: size))]
        }
        let title = verdict.status > .unknown ? ["health: \(verdict.status); `holdfast doctor` lists all problems"] : []
        return (title + Self.sentences(of: verdict)).map { self.fitted($0, to: size) }
            .map(verdict.status == .critical ? self.style.red : self.style.yellow)
    }

    private func title(of state: TopState, columns: Int) -> String {
        let pause = state.isPaused ? "   PAUSED" : ""
        let (start, end) = ("holdfast top   ", "   \(state.clock)   every \(DurationText.short(self.interval))\(pause)")
        let room = max(1, columns - start.count - end.count)
        return start + FittedTable.shortened([self.store], to: room, ellipsis: self.ellipsis).joined() + end
    }

    private func menu(of state: TopState) -> String {
        var lists = (state.contents == .caches ? [] : LockList.allCases).enumerated().map { number, list in
            let title = "\(number + 1) \(list.rawValue)"
            return list == state.list && !state.showsCaches ? "[\(title)]" : " \(title) "
        }
        if state.contents != .locks { lists.append(state.showsCaches ? "[4 caches]" : " 4 caches ") }
        let filter = state.filter.isEmpty ? "" : "   with '\(TerminalText.escaped(state.filter))'"
        return "\(lists.joined(separator: " "))   by \(state.showsCaches ? "name" : state.order.rawValue)\(filter)"
    }

    private func footer(of state: TopState, size: TerminalSize) -> String {
        if state.isTyping { return self.fitted("show: \(TerminalText.escaped(state.filter))_", to: size) }
        if let problem = state.problem { return self.style.red(self.fitted(problem, to: size)) }
        if state.showsCaches, let problem = state.caches?.problems.first {
            return self.style.red(self.fitted(TerminalText.escaped(problem), to: size))
        }
        let own = state.showsCaches ? "Enter one cache  / filter" : "Enter one lock  / filter  s order"
        let keys = state.cover == nil ? "\(own)  Space pause  ? help  q quit" : "Esc back"
        return self.style.dim(self.fitted(keys, to: size))
    }

    private func list(of state: TopState, room: Int, size: TerminalSize) -> [String] {
        if state.rows.isEmpty, state.overview != nil {
            return [
                "", state.filter.isEmpty ? "no \(state.list.rawValue)" : "no \(state.list.rawValue) match the filter",
            ]
        }
        // The page that contains the selected row.
        let count = max(1, room - 1)
        let first = state.selected / count * count
        let rows = state.rows[first..<min(first + count, state.rows.count)]
        let optional =
            state.list == .blockers
            ? ["TOKEN", "WAITERS", "MODE", "SINCE", "LEASE LEFT"] : ["TOKEN", "MODE", "LEASE LEFT"]
        let table = self.table(state.list.columns, rows: rows.map(\.cells), optional: optional)
        let text = table.lines(width: size.columns - 2).map { self.fitted("  \($0)", to: size) }
        let body = zip(text.dropFirst(), zip(rows.indices, rows)).map { line, row in
            // The marker shows the selection without colors too.
            if row.0 == state.selected { return self.style.reversed(">\(line.dropFirst())") }
            return row.1.isDeadlocked ? self.style.red(line) : line
        }
        return text.prefix(1).map(self.style.bold) + body
    }

    /// A lock: its state, why it is not free, and the changes that were seen.
    private func lock(_ resource: Resource, of state: TopState, columns: Int) -> [String] {
        var lines = [""]
        if let overview = state.overview, let status = overview.statuses[resource] {
            // The explanation has the name in full, and the optional columns.
            let optional = ["RESOURCE", "WAITERS", "MODE", "SINCE"]
            let holders = status.holders.map { StatusView.row(for: $0, of: status) }
            let waiters = status.waiters.prefix(11).enumerated().map { StatusView.row(for: $1, at: $0) }
            let tables = [
                self.table(StatusView.holderColumns, rows: holders, optional: optional),
                self.table(StatusView.waiterColumns, rows: waiters, optional: []),
            ]
            for table in tables where !table.rows.isEmpty { lines += table.lines(width: columns) + [""] }
            let why = WhyView(resource, statuses: overview.chain(from: resource)).lines
            lines += why.flatMap { Self.wrapped($0, columns: columns) } + [""]
        } else {
            lines += Self.wrapped(WhyView.absence(of: resource), columns: columns) + [""]
        }
        let changes = state.history.changes(of: resource)
        lines.append(changes.isEmpty ? "no changes since this program started" : "changes, the last one first:")
        lines += changes.reversed().map { seen in
            let who = seen.change.owner.map { "  \(TerminalText.escaped($0.description))" } ?? ""
            return "\(seen.clock)  \(seen.change.kind.rawValue)\(who)"
        }
        return lines
    }

    // MARK: - Caches

    private func caches(of state: TopState, room: Int, size: TerminalSize) -> [String] {
        guard state.caches != nil else { return [] }
        guard !state.cacheRows.isEmpty else {
            return ["", state.filter.isEmpty ? "no caches" : "no caches match the filter"]
        }
        let advice = CacheTables.advice(on: state.cacheRows).flatMap { Self.wrapped($0, columns: size.columns) }.prefix(
            max(0, room / 3)
        )
        let count = max(1, room - 1 - advice.count)
        let first = state.selected / count * count
        let rows = state.cacheRows.dropFirst(first).prefix(count).map { CacheTables.row(for: $0) }
        let table = self.table(CacheTables.columns, rows: rows, optional: CacheTables.optional)
        var lines = table.lines(width: size.columns - 2).map { self.fitted("  \($0)", to: size) }
        let selected = state.selected - first + 1
        (lines[0], lines[selected]) = (
            self.style.bold(lines[0]), self.style.reversed(">\(lines[selected].dropFirst())")
        )
        return lines + advice.map { self.fitted($0, to: size) }
    }

    /// A cache: its hot keys, dead letters and processes.
    private func cache(_ name: String, of state: TopState, columns: Int) -> [String] {
        let title = "'\(TerminalText.escaped(name))'"
        guard let cache = state.caches?.cache(named: name), !cache.users.isEmpty else {
            return ["", "no process reports \(title)"]
        }
        var lines = ["", title] + (cache.figures.balance.advice.map { Self.wrapped($0, columns: columns) } ?? [])
        let hot = cache.hotKeys.map { "\($0.key) (\(Self.decimal($0.share * 100))%)" }
        let letters = cache.deadLetters.prefix(5).map {
            "\($0.key) (\($0.error ?? "from an earlier run"), \($0.process))"
        }
        for (label, items) in [("hot keys", hot), ("dead letters", letters)] where !items.isEmpty {
            lines += Self.wrapped(TerminalText.escaped("\(label): \(items.joined(separator: ", "))"), columns: columns)
        }
        let rows = cache.users.map { [$0.process.name] + CacheTables.cells(for: $0.figures) }
        return lines + [""]
            + self.table(CacheTables.processColumns, rows: rows, optional: CacheTables.optional).lines(width: columns)
    }

    // MARK: - Text

    private var ellipsis: Character { self.isUnicode ? "…" : "~" }

    private func table(_ columns: [TextTable.Column], rows: [[String]], optional: [String]) -> FittedTable {
        let rows = rows.map { $0.map { self.printable(TerminalText.escaped($0)) } }
        return FittedTable(columns: columns, rows: rows, optional: optional, ellipsis: self.ellipsis)
    }

    /// A string that fits into a line of the terminal.
    private func fitted(_ text: String, to size: TerminalSize) -> String {
        TerminalText.prefix(of: self.printable(text), columns: size.columns)
    }

    /// A string in the characters that the terminal has.
    private func printable(_ text: String) -> String {
        self.isUnicode ? text : String(String.UnicodeScalarView(text.unicodeScalars.map { $0.isASCII ? $0 : "?" }))
    }

    /// Breaks a string between words, and within words that are longer than a line.
    static func wrapped(_ text: String, columns: Int) -> [String] {
        var lines = [""]
        for word in text.split(separator: " ", omittingEmptySubsequences: false) {
            let line = lines[lines.count - 1]
            if line.isEmpty {
                lines[lines.count - 1] = String(word)
            } else if TerminalText.width(of: line) + 1 + TerminalText.width(of: String(word)) <= columns {
                lines[lines.count - 1] += " \(word)"
            } else {
                lines.append("  \(word)")
            }
            while columns > 1, let line = lines.last, TerminalText.width(of: line) > columns {
                let start = TerminalText.prefix(of: line, columns: columns)
                guard !start.isEmpty else { break }
                lines[(lines.count - 1)...] = [start, String(line.dropFirst(start.count))]
            }
        }
        return lines
    }
}
