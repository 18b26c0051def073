// SPDX-License-Identifier: Apache-2.0

import Foundation

/// The results of all stores.
struct Table: Sendable {
    /// The result of one store.
    struct Row: Sendable {
        let store: String
        var grants = 0
        var jobs = 0
        var cacheCalls = 0
        var losses = 0
        var faults = 0
        var violations = 0

        var cells: [String] {
            let operations = self.grants + self.jobs + self.cacheCalls
            let numbers = [
                operations, self.grants, self.jobs, self.cacheCalls, self.faults, self.losses, self.violations,
            ]
            return [self.store]
                + numbers.map { "\($0)".replacing(/\B(?=(\d{3})+$)/.wordBoundaryKind(.simple), with: ",") }
        }
    }

    private static let begin = "<!-- table of make chaos: begin -->\n"
    private static let end = "<!-- table of make chaos: end -->"

    let settings: Settings
    var rows: [Row] = []

    var markdown: String {
        let titles = ["store", "operations", "grants", "jobs", "cache calls", "faults", "locks lost", "violations"]
        let lines = ([titles] + self.rows.map(\.cells)).map { "| \($0.joined(separator: " | ")) |" }
        let command = "make chaos SEED=\(self.settings.seed) DURATION=\(self.settings.duration)"
        let caption = "`\(command)` on \(ProcessInfo.processInfo.activeProcessorCount) cores:"
        return ([caption, "", lines[0], String(repeating: "|---", count: titles.count) + "|"] + lines.dropFirst())
            .joined(separator: "\n")
    }

    /// Replaces the table in a page of the documentation.
    func write(into page: String) throws {
        var text = try String(contentsOfFile: page, encoding: .utf8)
        guard let begin = text.firstRange(of: Self.begin), let end = text[begin.upperBound...].firstRange(of: Self.end)
        else { throw Failure("\(page) has no place for the table") }
        text.replaceSubrange(begin.upperBound..<end.lowerBound, with: self.markdown + "\n")
        try text.write(toFile: page, atomically: true, encoding: .utf8)
    }
}
