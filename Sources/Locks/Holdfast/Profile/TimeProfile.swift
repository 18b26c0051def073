// SPDX-License-Identifier: Apache-2.0

import HoldfastCore
import HoldfastSystem

/// Where locks and cache reads have spent their time, by group and step.
///
/// The steps of one operation do not overlap. The times of concurrent tasks are added, so a total can exceed the
/// duration of the profile. The time of a loader includes the locks and caches that it uses.
///
/// The group of a lock is its name up to the first `/` or `:`. The group of a key is the result of the cache's `group`,
/// or else the text before that character, or else `other`. The locks and each cache show the 64 groups with the most
/// time. The groups of a batch share its time by their numbers of keys. Sets, removals and invalidations are in the
/// group `(changes)`. Background refreshes are measured; renewals and the work under a lock are not.
///
/// A step that outlasts the profile is measured up to the profile's end. A step that began before it is missing, unless
/// another profile was running. A request that already waits in the store's queue is measured from its next check.
public struct TimeProfile: Sendable, Hashable, CustomStringConvertible {
    /// What an operation waits for.
    public struct Step: RawRepresentable, Sendable, Hashable {
        /// The name in JSON.
        public let rawValue: String

        /// Creates a step, which may be one of a later version.
        ///
        /// - Parameter rawValue: The name in JSON.
        public init(rawValue: String) { self.rawValue = rawValue }

        /// Another task of this process, which has the lock or loads the key.
        public static let localQueue = Step(rawValue: "local_queue")
        /// A call of the lock store, or the pause before it is repeated.
        public static let store = Step(rawValue: "store")
        /// Another process, which has the lock or loads the key.
        public static let otherHolders = Step(rawValue: "other_holders")
        /// A call of the shared tier, with its retries.
        public static let tier = Step(rawValue: "tier")
        /// The loader of a cache.
        public static let loader = Step(rawValue: "loader")
        /// The codec of a cache, with validation, compression and encryption.
        public static let codec = Step(rawValue: "codec")
    }

    /// The time of one step for one group.
    public struct Row: Sendable, Hashable {
        /// The name of the cache; `nil` for locks.
        public var cache: String?
        /// The group of keys or lock names.
        public var group: String
        /// The step.
        public var step: Step
        /// How often the step was taken.
        public var count: Int
        /// The sum of its durations.
        public var total: Duration
        /// The longest of its durations.
        public var longest: Duration

        /// Creates the row of a step that was taken once.
        package init(cache: String?, group: String, step: Step, duration: Duration) {
            (self.cache, self.group, self.step) = (cache, group, step)
            (self.count, self.total, self.longest) = (1, duration, duration)
        }
    }

    /// The most groups of one cache, or of the locks, besides the group `other`.
    package static let maximumGroups = 64

    /// The rows of each group together, the group with the most time first.
    public var rows: [Row]

    /// Adds up rows, and folds the groups with the least time into the group `other`.
    package init(adding rows: [Row], groups: Int = Self.maximumGroups) {
        var table = TimeTable()
        for row in rows { table.add(row) }
        self.rows = table.rows(groups: groups)
    }

    /// A table of the rows, with the share of each step in the time of its group.
    public var description: String {
        guard !self.rows.isEmpty else { return "No lock was requested and no key was loaded." }
        var table = TextTable(
            ["CACHE", "GROUP", "STEP"].map { ($0, .left) }
                + ["COUNT", "TOTAL", "SHARE", "MEAN", "LONGEST"].map { ($0, .right) }
        )
        var totals: [[String?]: Duration] = [:]
        for row in self.rows { totals[[row.cache, row.group], default: .zero] += row.total }
        for row in self.rows {
            let all = totals[[row.cache, row.group]] ?? .zero
            table.append([
                row.cache ?? "(locks)", row.group, String(row.step.rawValue.map { $0 == "_" ? " " : $0 }),
                "\(row.count)", Self.text(row.total), all > .zero ? "\(Int((row.total / all * 100).rounded()))%" : "-",
                Self.text(row.total / max(row.count, 1)), Self.text(row.longest),
            ])
        }
        return table.lines(style: .plain).joined(separator: "\n")
    }

    private static func text(_ duration: Duration) -> String {
        let seconds = duration.inSeconds
        if seconds >= 1 { return JSONValue.decimal(seconds, places: 2).text + " s" }
        if seconds >= 1e-3 { return JSONValue.decimal(seconds * 1e3, places: 1).text + " ms" }
        return JSONValue.decimal(seconds * 1e6, places: 1).text + " us"
    }
}
