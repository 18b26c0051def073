// SPDX-License-Identifier: Apache-2.0

import HoldfastTestSupport
import HoldfastTesting

/// Something that makes the service busy or slow, while nothing fails.
enum Pressure: String, CaseIterable, Sendable {
    /// The holder of a lock hangs, and requests of its replica wait for it.
    case holder
    /// The writer of a write-through cache hangs.
    case writer
    /// A job leaves its transaction open.
    case transaction
    /// An operator locks the rows of one customer.
    case row
    /// A table changes faster than the page that depends on it loads.
    case table
    /// A job starts a thousand tasks.
    case tasks
    /// More clients arrive than the service can take.
    case rush
    /// Other programs take the processor.
    case processor
    /// The store answers each call 200 ms late.
    case latency

    /// The seconds by which ``latency`` delays each answer.
    static let addedLatency = 0.2
    static let hangs: [Pressure] = [.holder, .writer, .transaction, .row]
    static let slowdowns: [Pressure] = [.processor, .latency]

    /// Returns the episodes of a day: each pressure alone, and then each slowdown with two others.
    ///
    /// Holders and writers hang first, so that no earlier alarm has to end before them. The first mix has a rush.
    static func plan(of chosen: [Pressure], mixes: Int, using random: inout SeededGenerator) -> [[Pressure]] {
        let groups: [[Pressure]] = [[.holder, .writer], [.transaction, .row, .table, .tasks, .rush]]
        let alone = groups.flatMap { $0.filter(chosen.contains).shuffled(using: &random) }
        let slowdowns = Self.slowdowns.filter(chosen.contains).shuffled(using: &random)
        var episodes = alone.map { [$0] }
        for index in 0..<mixes where !slowdowns.isEmpty {
            let rush = alone.filter { $0 == .rush && index.isMultiple(of: 3) }
            let others = rush + alone.filter { $0 != .rush }.shuffled(using: &random)
            episodes.append(slowdowns.pick(1, by: index) + others.prefix(2))
        }
        return episodes
    }
}

extension [Pressure] {
    var name: String { self.isEmpty ? "calm" : self.map(\.rawValue).joined(separator: " + ") }

    /// Whether every request would be slower without Holdfast too.
    var slowsEverything: Bool { self.contains(.rush) || self.contains(where: Pressure.slowdowns.contains) }
    /// Whether the episode is a hang that lasts until an alert is due.
    var isLasting: Bool { self == [.holder] || self == [.writer] }
    var hasHang: Bool { self.contains(where: Pressure.hangs.contains) }
}
