// SPDX-License-Identifier: Apache-2.0

/// The writer of a cache, and the order of its changes.
final class SourceAccess<Key: Hashable & Sendable, Value: Sendable>: Sendable {
    let writer: any CacheWriter<Key, Value>
    /// Allows one change of a key at a time, so that source and cache get the same last value.
    let turns = KeyedLock<Key>()
    /// The queue of write-behind; `nil` for write-through.
    let behind: WriteBehind<Key, Value>?
    /// The changes that wait for their turn in write-behind without a journal; `nil` in the other modes.
    let merged: MergedWrites<Key, Value>?
    let versions: ChangeVersions
    /// How long an old value may outlive the commit of a change for which its caller waits.
    let loadLease: Duration

    init?(_ configuration: CacheConfiguration<Key, Value>, name: String, service: CacheService) {
        guard let writing = configuration.writing else { return nil }
        self.loadLease = configuration.loadLease
        self.writer = writing.writer
        switch writing.mode {
        case .through:
            self.behind = nil
            self.merged = nil
        case .behind(let options, var access):
            access?.cache = name
            access?.packing = ValuePacking(configuration)
            self.merged = access == nil ? MergedWrites() : nil
            self.behind = WriteBehind(
                name,
                writing: writing,
                options: options,
                journal: access.map { ChangeJournal($0, service: service) },
                service: service
            )
        }
        self.versions = self.behind?.versions ?? ChangeVersions(first: writing.firstVersion, in: service)
    }

    /// The queue whose callers do not wait for the source; `nil` without a journal.
    var journalled: WriteBehind<Key, Value>? { self.merged == nil ? self.behind : nil }
}

// The write-behind queue when the service stops.
extension Cache {
    func beginDrain() { self.source?.behind?.beginDrain() }

    func drained(by time: Int64) async { await self.source?.behind?.drained(by: time) }
}
