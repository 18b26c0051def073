// SPDX-License-Identifier: Apache-2.0

import HoldfastCache
import HoldfastSystem
import HoldfastViews

/// The caches of a tier as rows and sentences for a terminal.
enum CacheTables {
    /// The columns of the list of caches.
    static let columns: [TextTable.Column] =
        [("CACHE", .left), ("IN TIER", .right), ("TIER BYTES", .right), ("PROCESSES", .right)] + Self.figureColumns
    /// The columns of the processes of a cache.
    static let processColumns: [TextTable.Column] = [("PROCESS", .left)] + Self.figureColumns
    /// The columns that a narrow terminal leaves out, the least important first.
    static let optional = ["ENTRIES", "TIER BYTES", "LOADS", "PROCESSES", "COST", "SAVED", "BYTES", "IN TIER"]

    private static let figureColumns: [TextTable.Column] =
        ["ENTRIES", "BYTES", "READS/S", "HITS", "LOADS", "FAILED", "DEAD", "SAVED", "COST"].map { ($0, .right) }

    /// The row of a cache.
    static func row(for cache: CacheSummary) -> [String] {
        let stored = cache.stored.map { stored in
            let more = stored.coverage.kind == .complete ? "" : "+"
            return stored.bytes.map { ["\(stored.entries)\(more)", ByteText.text(Int($0)) + more] } ?? [
                "\(stored.entries)\(more) keys", "-",
            ]
        }
        let figures = cache.users.isEmpty ? Self.figureColumns.map { _ in "-" } : Self.cells(for: cache.figures)
        return [cache.name] + (stored ?? [cache.isShared ? "-" : "local", "-"]) + ["\(cache.users.count)"] + figures
    }

    /// The cells of the numbers of a process, or of all.
    static func cells(for figures: CacheFigures) -> [String] {
        let hits = figures.hitRatio.map { JSONValue.decimal($0 * 100, places: 1).text + "%" } ?? "-"
        return ["\(figures[.entries])", ByteText.text(Int(figures[.bytes])), "\(figures[.readsPerSecond])", hits]
            + [CacheFigures.Name.loads, .loadFailures, .deadLetters].map { "\(figures[$0])" }
            + [figures.balance.saved, figures.balance.cost].map { DurationText.short($0) }
    }

    /// A sentence for each cache that costs more than it saves.
    static func advice(on caches: [CacheSummary]) -> [String] {
        caches.compactMap { cache in cache.figures.balance.advice.map { TerminalText.escaped("'\(cache.name)': \($0)") }
        }
    }

    /// One line with the number of caches and processes, and the memory of the tier.
    static func totals(of overview: CacheOverview) -> String {
        let (caches, processes) = (overview.caches.count, overview.processes.count)
        let parts = [
            "\(caches) \(caches == 1 ? "cache" : "caches")",
            "\(processes) \(processes == 1 ? "process" : "processes")\(overview.status.isCollecting ? " so far" : "")",
            Self.memory(of: overview),
        ]
        return parts.joined(separator: ", ")
    }

    /// The name of the tier, with its memory if that is known.
    static func memory(of overview: CacheOverview) -> String {
        guard let memory = overview.status.memory else { return overview.tier }
        let limit = memory.maximum.map { " of \(ByteText.text(Int($0)))" } ?? ""
        return "\(overview.tier) uses \(ByteText.text(Int(memory.used)))\(limit)"
    }
}
