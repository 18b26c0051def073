// SPDX-License-Identifier: Apache-2.0

import Foundation

/// The outcome of the run on one store: a column of the table, and the text about its violations.
struct Report: Sendable {
    /// A cell of the column, with the title of its row.
    private typealias Cell = (title: String, text: String)

    let title: String
    private let promises: [Cell]
    private let figures: [Cell]
    /// The first example of each kind of violation in each episode, and how often the manual has allowed something.
    let summary: [String]
    /// All violations.
    let violations: [String]
    /// All calls, if there is a violation.
    let calls: [String]

    init(_ history: History, title: String) {
        let judge = Judge(history)
        var cells: [Cell] = []
        var summary: [String] = []
        var violations: [String] = []
        for (promise, findings) in judge.promises {
            let wrong = findings.filter { $0.allowedBy == nil }.sorted { $0.events[0].time < $1.events[0].time }
            cells.append((promise, wrong.isEmpty ? "kept" : "**broken**: \(wrong.count.withCommas)"))
            violations += wrong.map { "\(promise): \($0.kind)\n\(Self.text(of: $0.events, in: history))" }
            let kinds = Dictionary(grouping: wrong) { Self.episode(of: $0, in: history) + $0.kind }
            for (kind, all) in kinds.sorted(by: { $0.key < $1.key }) {
                summary.append("\(promise), \(all.count) ×: \(kind)\n\(Self.text(of: all[0].events, in: history))")
            }
            let allowed = Dictionary(grouping: findings.compactMap(\.allowedBy?.citation)) { $0 }
            summary += allowed.map { "\(promise), \($0.value.count) × allowed by \($0.key)" }.sorted()
        }
        self.title = title
        self.promises = cells
        self.figures =
            (history.sizes.isEmpty ? [] : Self.figures(of: judge)) + Self.rushes(of: history) + [
                Self.totals(of: history)
            ]
        self.calls = violations.isEmpty ? [] : history.calls.map { Self.line(of: Judge.Event($0), in: history) }
        self.summary = summary + Self.episodes(of: history)
        self.violations = violations
    }

    /// Returns the rows of the table; a cell is empty where a day lacks that promise or figure.
    static func rows(of reports: [Report]) -> [[String]] {
        var known: Set<String> = []
        let titles = (reports.flatMap(\.promises) + reports.flatMap(\.figures)).map(\.title)
        return titles.filter { known.insert($0).inserted }.map { title in
            [title] + reports.map { ($0.promises + $0.figures).first { $0.title == title }?.text ?? "" }
        }
    }

    /// Names the last episode that began before a finding.
    private static func episode(of finding: Judge.Finding, in history: History) -> String {
        let time = finding.events.map(\.time).max() ?? 0
        return history.episodes.last { $0.time.lowerBound <= time }.map { "(\($0.pressures.name)) " } ?? ""
    }

    /// Returns a line of figures for the calm and for each episode.
    private static func episodes(of history: History) -> [String] {
        guard !history.episodes.isEmpty else { return [] }
        let calm = History.Episode(pressures: [], period: history.calm, end: history.calm.time.upperBound)
        let lines = ([calm] + history.episodes).map { episode in
            let calls = history.calls(begunDuring: episode.time)
            let wait = calls.filter { $0.page != nil }.map(\.time.length).percentile(0.5)
            let figures = [
                "\(episode.pressures.name) for \(Int(episode.time.length)) s",
                "\(Int(history.answersPerSecond(during: episode.time))) answers a second",
                "median read \(Int(wait * 1000)) ms",
                "\(calls.count(where: \.hasFailed)) failed",
                "\(history.refusals.count(where: episode.time.contains)) refused",
                "\(history.relativeWork(in: episode).withOneDecimal) × the store's work for a request",
            ]
            return Self.line(of: Judge.Event(figures.joined(separator: ", "), at: episode.time.lowerBound), in: history)
        }
        return ["the day:"] + lines
    }

    private static func rushes(of history: History) -> [Cell] {
        history.rushes.prefix(1).map { rush in
            let rates = [rush.bestRate, history.answersPerSecond(during: rush.time)].map { Int($0).withCommas }
            return ("answers a second: at its best / in the first rush", rates.joined(separator: " / "))
        }
    }

    /// Returns a line for each event, and for each incident up to 10 s from them.
    private static func text(of events: [Judge.Event], in history: History) -> String {
        let times = events.map(\.time)
        let period = (times.min() ?? 0) - 10...(times.max() ?? 0) + 10
        let incidents = history.incidents.filter { $0.time.overlaps(period) }.map { incident in
            Judge.Event("(\(incident.name), for \(Int(incident.time.length * 1000)) ms)", at: incident.time.lowerBound)
        }
        return (events + incidents).sorted { $0.time < $1.time }
            .map { Self.line(of: $0, in: history) }.joined(separator: "\n")
    }

    private static func line(of event: Judge.Event, in history: History) -> String {
        String(format: "    %8.3f s  ", event.time - history.time.lowerBound) + event.text
    }

    private static func totals(of history: History) -> Cell {
        let counts = [history.calls.count, history.bookings.count, history.incidents.count(where: \.isFault)]
        return ("requests / bookings / faults of the whole run", counts.map(\.withCommas).joined(separator: " / "))
    }

    private static func figures(of judge: Judge) -> [Cell] {
        let (history, calm) = (judge.history, judge.history.calm)
        let calls = history.calls.filter { calm.time.contains($0.time.upperBound) }
        let busiest = Dictionary(grouping: calls) { Int($0.time.upperBound) }.values.map(\.count).max() ?? 0
        let reads = calls.filter { $0.page != nil }
        let loaded = history.loads.filter { calm.time.contains($0.time) }
        func share(_ count: Int, of all: Int) -> String { String(format: "%.2f", Double(count) / Double(max(1, all))) }
        func milliseconds(_ seconds: [Double], at shares: Double...) -> String {
            shares.map { Int(seconds.percentile($0) * 1000).withCommas }.joined(separator: " / ")
        }
        return [
            (
                "requests a second: mean / busiest second",
                "\(Int(Double(calls.count) / calm.time.length).withCommas) / \(busiest.withCommas)"
            ),
            ("time of a read in ms: p50 / p99", milliseconds(reads.map(\.time.length), at: 0.5, 0.99)),
            ("loads for each read", share(loaded.count, of: calls.count { !$0.request.rows.isEmpty })),
            ("Holdfast's transactions in PostgreSQL for each request", share(calm.statements, of: calls.count)),
            (
                "commands in Redis and ZooKeeper for each request",
                calm.commands == 0 ? "" : share(calm.commands, of: calls.count)
            ),
            (
                "staleness of outdated answers in ms: p99 / maximum",
                milliseconds(judge.outdatedAnswers().map(\.staleness), at: 0.99, 1)
            ),
            (
                "store after the TTLs in kB: a tenth of the traffic / all",
                history.sizes.map { ($0.store / 1000).withCommas }.joined(separator: " / ")
            ),
            (
                "memory of a replica in MB, likewise",
                history.sizes.map { "\($0.replicas / Fleet.size / 1_000_000)" }.joined(separator: " / ")
            ),
        ]
    }
}

extension Double {
    var withOneDecimal: String { String(format: "%.1f", self) }
}
