// SPDX-License-Identifier: Apache-2.0

/// Entries and failures that were removed from a shard of the memory.
///
/// They are reported and freed after its lock is released, because freeing a key, value or error may run code of the user,
/// which may use the cache. The usual case of one removed entry allocates nothing.
@usableFromInline
struct Removals<Key: Hashable & Sendable, Value: Sendable>: ~Copyable {
    /// All but the first entry.
    @usableFromInline
    final class Others {
        var entries: [(entry: MemoryEntry<Key, Value>, cause: RemovalCause)] = []
        var failures: [LoadFailure] = []
    }

    @usableFromInline
    var first: Optional<MemoryEntry<Key, Value>>
    /// The cause of `first`, if there is one.
    @usableFromInline
    var cause: Optional<RemovalCause>
    @usableFromInline
    var others: Optional<Others>

    // Initial values of properties would not be specialised in other modules.
    @inlinable
    init() {
        self.first = nil
        self.cause = nil
        self.others = nil
    }

    /// Adds the entry of a slot that is not empty.
    @inlinable
    mutating func append(_ entry: consuming MemoryEntry<Key, Value>?, cause: RemovalCause) {
        guard case .none = self.cause else { return self.appendOther(entry, cause: cause) }
        self.first = entry
        self.cause = cause
    }

    @usableFromInline
    @inline(never)
    mutating func appendOther(_ entry: consuming MemoryEntry<Key, Value>?, cause: RemovalCause) {
        if self.others == nil { self.others = Others() }
        if let entry { self.others?.entries.append((entry, cause)) }
    }

    /// Adds failures.
    mutating func append(_ failures: [LoadFailure]) {
        if self.others == nil, !failures.isEmpty { self.others = Others() }
        self.others?.failures += failures
    }

    /// Reports each value, in the order of removal.
    @usableFromInline
    @inline(never)
    func announce(to onRemoval: (Key, Value, RemovalCause) -> Void) {
        func announce(_ entry: MemoryEntry<Key, Value>, cause: RemovalCause) {
            if case .value(let value) = entry.content { onRemoval(entry.key, value, cause) }
        }
        if let first = self.first, let cause = self.cause { announce(first, cause: cause) }
        if let others = self.others { for (entry, cause) in others.entries { announce(entry, cause: cause) } }
    }
}
