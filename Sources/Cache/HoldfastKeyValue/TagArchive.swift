// SPDX-License-Identifier: Apache-2.0

import HoldfastTiers

/// A server that keeps the tags which leave a generation table, one by one and atomically with the swap of the table.
///
/// It never reads a generation table after the entries of the same call.
package protocol TagArchive: Sendable {
    /// Reads the generations of tags by their hashes; `nil` if the namespace has no archive.
    func archivedTags(_ hashes: [UInt64], in namespace: String) async throws -> ArchivedTags?
}

/// A part of the archive of a namespace.
package struct ArchivedTags: Sendable {
    private let epoch: UInt64
    private let highest: UInt64
    private let generations: [UInt64: UInt64]

    /// Creates a part from the epoch of its table, the highest archived generation, and generations by hash.
    package init(epoch: UInt64, highest: UInt64, generations: [UInt64: UInt64]) {
        self.epoch = epoch
        self.highest = highest
        self.generations = generations
    }

    /// Returns the generations; `nil` if the archive may lack a tag that has left a table.
    func generations(completing table: GenerationTable) -> [UInt64: UInt64]? {
        self.epoch == table.epoch && self.highest >= table.otherTags ? self.generations : nil
    }
}

extension KeyValueSwap {
    /// The hashes of the tags of the entry, by which a ``TagArchive`` reads their generations together with it.
    package var tagHashes: [UInt64] {
        EntryHead(self.value.dropFirst(EntryRecord.payloadOffset), for: "")?.tags.map(GenerationTable.hash) ?? []
    }
}
