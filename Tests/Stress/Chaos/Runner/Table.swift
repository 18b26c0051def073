// SPDX-License-Identifier: Apache-2.0

import Foundation

/// The results of all stores.
struct Table: Sendable {
    let titles: [String]
    let rows: [[String]]
    let hasViolations: Bool
    let settings: Settings
    /// What the marker in the page calls the table, if not the goal of `make`.
    var subject: String?

    var markdown: String {
        let lines = ([self.titles] + self.rows).map { "| \($0.joined(separator: " | ")) |" }
        let caption = "`\(self.settings.command(for: nil))` on \(ProcessInfo.processInfo.activeProcessorCount) cores:"
        let rule = String(repeating: "|---", count: self.titles.count) + "|"
        return ([caption, "", lines[0], rule] + lines.dropFirst()).joined(separator: "\n")
    }

    /// Replaces the table in a page of the documentation.
    func write(into page: String) throws {
        var text = try String(contentsOfFile: page, encoding: .utf8)
        let marker = "<!-- table of \(self.subject ?? "make \(self.settings.goal)"): "
        guard let begin = text.firstRange(of: marker + "begin -->\n"),
            let end = text[begin.upperBound...].firstRange(of: marker + "end -->")
        else { throw Failure("\(page) has no place for the table") }
        text.replaceSubrange(begin.upperBound..<end.lowerBound, with: self.markdown + "\n")
        try text.write(toFile: page, atomically: true, encoding: .utf8)
    }
}

extension Int {
    /// The number with commas between its thousands.
    var withCommas: String { "\(self)".replacing(/\B(?=(\d{3})+$)/.wordBoundaryKind(.simple), with: ",") }
}
