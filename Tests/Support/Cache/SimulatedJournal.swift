// SPDX-License-Identifier: Apache-2.0

package import HoldfastCache
import Synchronization

/// The disk of a simulated process, which outlasts it.
package final class SimulatedJournal: WriteJournal {
    private let state = Mutex((contents: JournalContents(), isFull: false))

    /// Creates an empty journal.
    package init() {}

    /// Makes writes fail, or work again.
    package func set(isFull: Bool) { self.state.withLock { $0.isFull = isFull } }

    /// Returns what it has.
    package func open() -> JournalContents { self.state.withLock { $0.contents } }

    /// Stores records.
    package func append(_ records: [JournalRecord]) throws {
        // A process that was killed writes nothing more.
        try Task.checkCancellation()
        try self.state.withLock { state in
            guard !state.isFull else { throw CacheError(.storage, "no space left on device") }
            for record in records {
                state.contents.highestVersion = max(state.contents.highestVersion, record.version)
                switch record.kind {
                case .set, .remove:
                    state.contents.changes.removeAll { $0.key == record.key }
                    state.contents.changes.append(record)
                case .settled: state.contents.changes.removeAll { $0.version == record.version }
                case .parked: state.contents.parked.insert(record.version)
                }
            }
        }
    }

    /// Does nothing.
    package func close() {}
}
