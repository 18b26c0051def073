// SPDX-License-Identifier: Apache-2.0

package import HoldfastCore
import HoldfastTiers

/// A server that stores bytes by name, and replaces them on the condition that they have not changed.
///
/// ``KeyValueTier`` makes a cache tier of it. Calls throw `CacheError`, end within the timeout of the store, and are not
/// interrupted by cancellation. The parts of one call take effect in any order.
///
/// The server may get a swap long after its call has failed. That swap must not undo a later one, so no revision of a name
/// ever comes back. Only the absence of an item can come back; see ``reserve(_:)``.
package protocol KeyValueStore: Sendable {
    /// By how much ``time()`` can be behind the clock of the server.
    var timeResolution: Duration { get }

    /// How often ``get(_:)`` has found that the server came back with older data, so that removals may be missing.
    var rollbacks: Int { get }
    /// When any process last found that the server may have come back with older data, in µs; 0 if none has.
    var restoredAt: UInt64 { get }

    /// The server, if it archives tags itself.
    var tagArchive: (any TagArchive)? { get }

    /// Reads the clock of the server, as the time since 1970.
    func time() async throws -> Duration

    /// Returns the time from which on no item was evicted, if the server evicts in the order of the writes; else zero.
    func keptSince() async throws -> Duration

    /// Reads items, never from a replica that is behind.
    ///
    /// - Returns: An item for each name, in order.
    func get(_ names: [String]) async throws -> [KeyValueItem]

    /// Replaces items that have not changed since they were read.
    ///
    /// - Returns: Whether each one was replaced, in order.
    func swap(_ swaps: [KeyValueSwap]) async throws -> [Bool]

    /// Prepares the first swap of names that the server does not know, so that it is refused if it comes late.
    ///
    /// Such a swap would find the name unknown again once a later item has expired or was evicted. A store therefore
    /// creates a placeholder, whose revision the swap can depend on. If its server refuses late swaps by a deadline, it
    /// returns the items as they are.
    ///
    /// - Parameter placeholders: The swaps that create the placeholders.
    /// - Returns: The item to replace for each, in order; `nil` if the server knows the name by now.
    /// - Throws: `CacheError`.
    func reserve(_ placeholders: [KeyValueSwap]) async throws -> [KeyValueItem?]

    /// Reads a part of the items whose names begin with a prefix.
    ///
    /// A store that counts by itself may return only the first bytes of each value.
    ///
    /// - Parameters:
    ///   - prefix: The prefix.
    ///   - cursor: `nil` for the first page, then the cursor of the page before.
    /// - Returns: The items, possibly none, and the cursor of the next page; `nil` after the last one.
    /// - Throws: `CacheError` with code `invalidArgument` for any other cursor.
    func scan(prefix: String, after cursor: String?) async throws -> (items: [KeyValueItem], next: String?)
}

extension KeyValueStore {
    /// Clients keep the archive in an item.
    package var tagArchive: (any TagArchive)? { nil }

    /// The store cannot tell.
    package var rollbacks: Int { 0 }
    /// The store cannot tell.
    package var restoredAt: UInt64 { 0 }

    /// The store cannot tell.
    package func keptSince() async throws -> Duration { .zero }

    /// Creates the placeholders, and reads their revisions in a second round trip.
    package func reserve(_ placeholders: [KeyValueSwap]) async throws -> [KeyValueItem?] {
        _ = try await self.swap(placeholders)
        return zip(placeholders, try await self.get(placeholders.map(\.item.name))).map { placeholder, item in
            item.value.elementsEqual(placeholder.value) ? item : nil
        }
    }
}

/// What a server has under a name.
package struct KeyValueItem: Sendable {
    package let name: String
    /// The value; empty if there is none.
    package let value: ArraySlice<UInt8>
    /// What the server compares in a swap, in an encoding of the store's own; `nil` if it does not know the name.
    package let revision: [UInt8]?
    /// The generations of the tags of an entry, if the server has sent them.
    package var tags: ArchivedTags?

    package init(name: String, value: ArraySlice<UInt8> = [], revision: [UInt8]? = nil) {
        self.name = name
        self.value = value
        self.revision = revision
    }
}

/// The replacement of an item.
package struct KeyValueSwap: Sendable {
    /// The shortest time for which the server is asked to keep a value.
    package static let shortestTimeToLive: Duration = .seconds(60)

    /// The item as it was read.
    package let item: KeyValueItem
    /// The new value.
    package let value: [UInt8]
    /// How long the value is needed; the server may keep it for longer.
    package let timeToLive: Duration
}

/// Repeats a read and a swap, which returns `nil` when another process has changed the item.
///
/// - Throws: The error of an attempt, `CacheError` with code `conflict` after the last one, or `CancellationError`.
package func untilSwapped<Result>(on clock: any LeaseClock, _ attempt: () async throws -> Result?) async throws
    -> Result
{
    try await CacheLimits.pausesBetweenAttempts.untilWritten(on: clock, attempts: 200, immediate: 2, attempt)
}
