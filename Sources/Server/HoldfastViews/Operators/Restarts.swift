// SPDX-License-Identifier: Apache-2.0

package import HoldfastCache

/// Which processes have taken the places of those that have failed: that fell silent, or ended in a failure.
///
/// A process replaces a failed one of its program if it started after the last report of that one. Replicas that end
/// together each have their own successor, so only a row of successors that all end is a crash loop.
struct Restarts: Sendable {
    /// The number of crashes in a row that are a loop.
    private static let shortestLoop = 3
    /// A loop is over when a process has run for twice as long as those before it, and at least for this time.
    private static let shortestRecovery: Duration = .seconds(60)

    /// The failed processes without a successor, sorted by name.
    private(set) var unreplaced: [ProcessReport] = []
    /// The longest crash loop of each program, sorted by name.
    private(set) var loops: [CrashLoop] = []

    init(of failed: [ProcessReport], beside others: [ProcessReport]) {
        let ids = Set(failed.map(\.id))
        let programs = Dictionary(grouping: failed + others, by: \.program)
        for (_, processes) in programs.sorted(by: { $0.key < $1.key }) {
            let rows = Self.rows(of: processes, failed: ids)
            self.unreplaced += rows.compactMap(\.last).filter { ids.contains($0.id) }
            let loops = rows.compactMap { Self.loop(in: $0, failed: ids) }
            if let longest = loops.max(by: { $0.crashes < $1.crashes }) { self.loops.append(longest) }
        }
        self.unreplaced.sort { $0.name < $1.name }
    }

    /// Puts the processes of a program into rows, in which each one replaces the one before it.
    private static func rows(of processes: [ProcessReport], failed: Set<String>) -> [[ProcessReport]] {
        var rows: [[ProcessReport]] = []
        for process in processes.sorted(by: { $0.timeSinceStart > $1.timeSinceStart }) {
            let vacant = rows.indices.compactMap { index -> (index: Int, silence: Duration)? in
                guard let last = rows[index].last, failed.contains(last.id),
                    process.started(after: last)
                else { return nil }
                return (index, last.age)
            }
            // A supervisor restarts the process that has just ended, and not one that has been missing for long.
            if let latest = vacant.min(by: { $0.silence < $1.silence }) {
                rows[latest.index].append(process)
            } else {
                rows.append([process])
            }
        }
        return rows
    }

    private static func loop(in row: [ProcessReport], failed: Set<String>) -> CrashLoop? {
        let crashed = row.filter { failed.contains($0.id) }
        guard crashed.count >= Self.shortestLoop, let last = crashed.last else { return nil }
        // A run that has ended well ends the loop.
        if let successor = row.last, successor.isFinal, !failed.contains(successor.id) { return nil }
        let usualLife = (crashed[0].age - last.age) / (crashed.count - 1)
        guard last.age < max(Self.shortestRecovery, usualLife * 2) else { return nil }
        return CrashLoop(last: last, crashes: crashed.count)
    }
}

/// A program whose processes fail again and again.
package struct CrashLoop: Sendable {
    /// The last report of the process that crashed last.
    package let last: ProcessReport
    /// The number of crashes in a row.
    package let crashes: Int
}
