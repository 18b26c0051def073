// SPDX-License-Identifier: Apache-2.0

import HoldfastTiers
import Synchronization

/// What the last reads have found, so that the write of a load or of its lock needs no read of its own.
///
/// All of it may be outdated, and none of it is trusted: the server refuses the swap of an item that has changed, and an
/// entry under the epoch of a lost table is not valid.
final class RecentReads: Sendable {
    private struct State {
        /// Items without their payloads, by name; the older half is forgotten when the younger one is full.
        var young: [String: KeyValueItem] = [:]
        var old: [String: KeyValueItem] = [:]
        /// The generation tables, by the bytes of their namespaces.
        var tables: [[UInt8]: StoredGenerations.Reading] = [:]
    }

    private static let limit = 2048

    private let state = Mutex(State())

    /// Remembers the table and the items of a read.
    func note(_ reading: StoredGenerations.Reading, in namespace: String) {
        var table = reading
        table.items = []
        let name = Array(namespace.utf8)
        self.state.withLock { state in
            // A server that has lost one table has usually lost all.
            let isLost = state.tables[name].map { $0.table.epoch != reading.table.epoch } ?? false
            if isLost || state.tables.count >= Self.limit { state.tables = [:] }
            state.tables[name] = table
            for item in reading.items {
                let head = Array(item.value.prefix(EntryRecord.payloadOffset))[...]
                if state.young.count >= Self.limit { state.old = exchange(&state.young, with: [:]) }
                state.young[item.name] = KeyValueItem(name: item.name, value: head, revision: item.revision)
            }
        }
    }

    /// Returns what a read would probably find before writes whose loss only costs a load; `nil` if that is not known.
    func take(_ names: [String], for writes: [TierWrite], in namespace: String) -> StoredGenerations.Reading? {
        self.state.withLock { state in
            var reading = state.tables[Array(namespace.utf8)]
            for (name, write) in zip(names, writes) {
                let older = state.old.removeValue(forKey: name)
                let head = state.young.removeValue(forKey: name) ?? older
                guard write.purpose == .expendable, head != nil || write.condition == .version(0) else { return nil }
                reading?.items.append(head ?? KeyValueItem(name: name))
            }
            return reading
        }
    }
}
