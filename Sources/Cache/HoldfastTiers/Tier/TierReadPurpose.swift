// SPDX-License-Identifier: Apache-2.0

/// Why a tier is read.
///
/// A tier that forwards calls passes it on; see ``CacheTier/read(_:in:for:)``.
public struct TierReadPurpose: Sendable, Hashable {
    private enum Kind: Hashable {
        case storage, lastingStorage, records, lookup, confirmation, inspection, versions
        case load(timeout: Duration)
    }

    private let kind: Kind
    /// Whether an earlier read has found no usable entry, so that the keys are loaded unless that has changed.
    package var followsMiss = false
    /// For whom a ``ClaimingTier`` claims the keys that have no entry.
    package var claimant: Claimant?
    /// The generation from which the reader can use invalidated entries; see ``WaitHistory``.
    package var oldestUsableGeneration: UInt64?

    /// A caller that is no cache reads a value that it cannot load again.
    package static let storage = TierReadPurpose(kind: .storage)
    /// The same for values that can outlive all entries of caches, such as sessions, so generations must last as long.
    ///
    /// They end if the server may have lost a removal.
    package static let lastingStorage = TierReadPurpose(kind: .lastingStorage)

    /// The same for records of effects, such as payments, which stay whatever else the server has lost.
    package static let records = TierReadPurpose(kind: .records)
    /// The longest TTL of such a value: ten years.
    package static let longestStorage: Duration = .seconds(10 * 365 * 24 * 60 * 60)
    /// A cache reads, and no load follows.
    package static let lookup = TierReadPurpose(kind: .lookup)
    /// A cache reads at the level `confirmed`, so a server that may have been replaced must not answer.
    package static let confirmation = TierReadPurpose(kind: .confirmation)
    /// A cache compares its memory with the tier, which may cut each payload after the generation of its envelope.
    package static let versions = TierReadPurpose(kind: .versions)
    /// An operator looks at entries, so the tier writes nothing.
    package static let inspection = TierReadPurpose(kind: .inspection)

    /// A load follows for keys without a usable entry, and writes within the timeout.
    ///
    /// A tier that can lose tombstones gives each of these keys a version that lasts that long.
    package static func load(timeout: Duration, followsMiss: Bool = false) -> TierReadPurpose {
        TierReadPurpose(kind: .load(timeout: timeout), followsMiss: followsMiss)
    }

    /// The purpose of a call of ``CacheTier/read(_:in:)``, which names none.
    package static var unnamed: TierReadPurpose { self.forwarded }

    /// Carries the purpose through a user's tier that forwards only ``CacheTier/read(_:in:)``.
    ///
    /// Without it, the tier behind that one would not reserve keys for loads, and could bring removed values back.
    @TaskLocal fileprivate static var forwarded = TierReadPurpose.storage

    /// Whether the values can outlive all entries of caches.
    package var isLasting: Bool { self.kind == .lastingStorage || self.kind == .records }

    /// Whether a cache reads, which can do without the keys in ``TierReading/outages``.
    package var takesPartialAnswer: Bool {
        self.kind == .lookup || self.kind == .confirmation || self.loadTimeout != nil
    }

    /// The timeout of the load that follows; `nil` if none does.
    package var loadTimeout: Duration? { if case .load(let timeout) = self.kind { timeout } else { nil } }

    /// How long a key must keep its version; `nil` if no load follows.
    ///
    /// It exceeds the timeout, so that further reads of the key need not extend it.
    package var reservation: Duration? { self.loadTimeout.map { $0 + .seconds(10) } }

    /// Whether the read must extend an entry, because a load could not replace it once it has expired.
    ///
    /// Any load can take the whole timeout. But most fresh entries are not replaced, and a ``ClaimingTier`` extends
    /// entries with their claims; those are judged by the duration of their own load.
    package func extendsEntry(endingIn remaining: Duration, isFresh: Bool, loadTime: Duration) -> Bool {
        guard let timeout = self.loadTimeout else { return false }
        let isReplaced = self.followsMiss || !isFresh && self.claimant == nil
        return remaining < loadTime * 4 || isReplaced && remaining < timeout
    }
}

extension CacheTier {
    /// Calls ``read(_:in:)``.
    public func read(_ keys: [String], in namespace: String, for purpose: TierReadPurpose) async throws -> TierReading {
        try await TierReadPurpose.$forwarded.withValue(purpose) { try await self.read(keys, in: namespace) }
    }
}
