// SPDX-License-Identifier: Apache-2.0

import Foundation

/// The outcome of the run on one store: a column of the table, and the text about its violations.
struct Report: Sendable {
    /// The cells of the column, with the titles of their rows.
    let cells: [(title: String, text: String)]
    /// The first example of each kind of violation, and how often the manual has allowed something.
    let summary: [String]
    /// All violations.
    let violations: [String]
    /// All calls, if there is a violation.
    let calls: [String]

    init(_ history: History) {
        let judge = Judge(history)
        var cells: [(title: String, text: String)] = []
        var summary: [String] = []
        var violations: [String] = []
        for (promise, findings) in judge.promises {
            let wrong = findings.filter { $0.allowedBy == nil }.sorted { $0.events[0].time < $1.events[0].time }
            cells.append((promise, wrong.isEmpty ? "kept" : "**broken**: \(wrong.count.withCommas)"))
            violations += wrong.map { "\(promise): \($0.kind)\n\(Self.text(of: $0.events, in: history))" }
            for (kind, all) in Dictionary(grouping: wrong, by: \.kind).sorted(by: { $0.key < $1.key }) {
                summary.append("\(promise), \(all.count) ×: \(kind)\n\(Self.text(of: all[0].events, in: history))")
            }
            let allowed = Dictionary(grouping: findings.compactMap(\.allowedBy?.citation)) { $0 }
            summary += allowed.map { "\(promise), \($0.value.count) × allowed by \($0.key)" }.sorted()
        }
        self.cells = cells + (history.sizes.isEmpty ? [] : Self.figures(of: judge)) + [Self.totals(of: history)]
        self.calls = violations.isEmpty ? [] : history.calls.map { Self.line(of: Judge.Event($0), in: history) }
        self.summary = summary
        self.violations = violations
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

    private static func totals(of history: History) -> (title: String, text: String) {
        let counts = [history.calls.count, history.bookings.count, history.incidents.count(where: \.isFault)]
        return ("requests / bookings / faults of the whole run", counts.map(\.withCommas).joined(separator: " / "))
    }

    private static func figures(of judge: Judge) -> [(title: String, text: String)] {
        let (history, calm) = (judge.history, judge.history.calm)
        let calls = history.calls.filter { calm.time.contains($0.time.upperBound) }
        let busiest = Dictionary(grouping: calls) { Int($0.time.upperBound) }.values.map(\.count).max() ?? 0
        let reads = calls.filter { $0.page != nil }
        let loaded = history.loads.filter { calm.time.contains($0.time) }
        func share(_ count: Int, of all: Int) -> String { String(format: "%.2f", Double(count) / Double(max(1, all))) }
        func milliseconds(_ seconds: [Double], at shares: Double...) -> String {
            let sorted = seconds.sorted()
            return shares.map {
                sorted.isEmpty ? "0" : Int(sorted[Int($0 * Double(sorted.count - 1))] * 1000).withCommas
            }.joined(separator: " / ")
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
                "commands in Redis for each request",
                calm.redisCommands == 0 ? "" : share(calm.redisCommands, of: calls.count)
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
