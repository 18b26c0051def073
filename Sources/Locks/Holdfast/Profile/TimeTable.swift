// SPDX-License-Identifier: Apache-2.0

import HoldfastCore

/// Adds up the rows of a time profile in bounded memory.
///
/// When a cache or the locks have too many groups, the half with the least time is folded into the group `other`. A
/// group that matters therefore gets its rows also if a million others came first, and no time is lost.
struct TimeTable: Sendable {
    private struct Group {
        var total = Duration.zero
        var rows: [TimeProfile.Row] = []

        mutating func add(_ row: TimeProfile.Row) {
            self.total += row.total
            guard let index = self.rows.firstIndex(where: { $0.step == row.step }) else { return self.rows.append(row) }
            self.rows[index].count.addSaturating(row.count)
            self.rows[index].total += row.total
            self.rows[index].longest = max(self.rows[index].longest, row.longest)
        }
    }

    private static let other = "other"
    /// The number of groups of one cache at which they are folded.
    private static let capacity = 1024
    /// The longest name of a group in bytes.
    private static let longestName = 64

    /// The groups of each cache, and those of the locks, by name.
    private var caches: [String?: [String: Group]] = [:]

    mutating func add(_ row: TimeProfile.Row) {
        var row = row
        if row.group.utf8.count > Self.longestName {
            let end = row.group.utf8.index(row.group.startIndex, offsetBy: Self.longestName)
            // An index within a scalar is rounded down.
            row.group = String(row.group.unicodeScalars[..<end])
        }
        self.caches[row.cache, default: [:]][row.group, default: Group()].add(row)
        guard let groups = self.caches[row.cache], groups.count >= Self.capacity else { return }
        self.caches[row.cache] = Self.fold(groups, keeping: Self.capacity / 2)
    }

    /// Returns the rows of at most so many groups of each cache besides `other`, the group with the most time first.
    func rows(groups limit: Int) -> [TimeProfile.Row] {
        let groups = self.caches.values.flatMap { Self.fold($0, keeping: limit).values }
        return groups.sorted(by: Self.isBefore).flatMap { group in
            group.rows.sorted { $0.total == $1.total ? $0.step.rawValue < $1.step.rawValue : $0.total > $1.total }
        }
    }

    private static func fold(_ groups: [String: Group], keeping limit: Int) -> [String: Group] {
        var groups = groups
        var other = groups.removeValue(forKey: Self.other) ?? Group()
        for group in groups.values.sorted(by: Self.isBefore).dropFirst(limit) {
            groups[group.rows[0].group] = nil
            for var row in group.rows {
                row.group = Self.other
                other.add(row)
            }
        }
        if !other.rows.isEmpty { groups[Self.other] = other }
        return groups
    }

    private static func isBefore(_ left: Group, than right: Group) -> Bool {
        guard left.total == right.total else { return left.total > right.total }
        let (one, other) = (left.rows[0], right.rows[0])
        return one.cache == other.cache ? one.group < other.group : one.cache ?? "" < other.cache ?? ""
    }
}
