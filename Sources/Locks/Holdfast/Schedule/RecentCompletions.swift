// SPDX-License-Identifier: Apache-2.0

import DequeModule
import HoldfastCore

/// The latest records of `once` that this process has written, for a server that takes over without them.
///
/// The type is a pure value without side effects.
struct RecentCompletions {
    struct Entry {
        let resource: Resource
        let writtenAt: LeaseInstant
        let expiresAt: LeaseInstant
    }

    private static let capacity = 10_000
    /// Longer than a failover, or the restart of a machine, takes.
    private static let longestAge: Duration = .seconds(600)

    private var entries: Deque<Entry> = []

    /// Adds a record that is written now.
    mutating func add(_ resource: Resource, keptFor retention: Duration, at now: LeaseInstant) {
        self.entries.append(Entry(resource: resource, writtenAt: now, expiresAt: now.advanced(by: retention)))
        while let oldest = self.entries.first, self.entries.count > Self.capacity || !Self.isRecent(oldest, at: now) {
            self.entries.removeFirst()
        }
    }

    func newestFirst(at now: LeaseInstant) -> [Entry] { self.entries.reversed().filter { Self.isRecent($0, at: now) } }

    private static func isRecent(_ entry: Entry, at now: LeaseInstant) -> Bool {
        entry.writtenAt.duration(to: now) < Self.longestAge
    }
}
