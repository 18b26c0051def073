// SPDX-License-Identifier: Apache-2.0

import HoldfastCore

/// The record in the tier that says who reads a feed for a shared cache, and up to where the tier has its changes.
///
/// It is no lock: exactly the processes that share the entries take part, with or without a lock service, and a tier
/// that loses its data loses the position too. Two readers only cost a second invalidation.
struct ReaderLease: Sendable {
    struct Record: Codable {
        /// The reader; `nil` after it has resigned.
        var reader: String?
        var position: FeedPosition?
    }

    static let duration: Duration = .seconds(3)
    /// How long a record outlasts its last reader.
    private static let recordLife: Duration = .seconds(7 * 24 * 60 * 60)

    private let tier: TierWithBreaker
    private let clock: any LeaseClock
    private let candidate: String
    private var version: UInt64?
    /// The cursor of a write since the last read, which the tier may have stored without a reply.
    private var sentCursor: String?
    /// The record as it was last read or written.
    private(set) var record = Record()
    /// Until when another process is relied on.
    private(set) var end: ContinuousClock.Instant
    /// How many new positions were seen that this process has not just written: those of others, and those that a restored tier has or lacks.
    private(set) var foreignPositions = 0

    init(for candidate: String, in tier: TierWithBreaker, clock: any LeaseClock) {
        self.candidate = candidate
        self.tier = tier
        self.clock = clock
        self.end = clock.now + Self.duration
    }

    /// Whether no other process is seen to read, also if the record cannot be read or written.
    var isWon: Bool { self.clock.now >= self.end }

    mutating func read(at key: String) async throws {
        let reading = try await self.tier.probe { try await $0.read([key], in: ClaimRecords.namespace, for: .lookup) }
        let entry = reading.entries.first ?? .absent
        let known = [self.record.position?.cursor, self.sentCursor.take()]
        let hadPosition = self.record.position != nil
        self.record = entry.payload.flatMap { try? JSONCacheCodec<Record>().decode($0[...]) } ?? Record()
        // A backup can be from before the record.
        if self.record.position.map({ !known.contains($0.cursor) }) ?? hadPosition { self.foreignPositions += 1 }
        if self.record.reader == nil || self.record.reader == self.candidate {
            self.end = self.clock.now
        } else if entry.version != self.version {
            // Some tiers know the age only to a second or two, so it counts only without an earlier read.
            self.end = self.clock.now + Self.duration - (self.version == nil ? entry.age : .zero)
        }
        self.version = entry.version
    }

    /// Replaces the record, and returns `false` if another process has changed it.
    mutating func write(_ record: Record, at key: String) async throws -> Bool {
        let write = TierWrite(
            key: key,
            payload: try JSONCacheCodec<Record>().encode(record),
            timeToLive: Self.recordLife,
            condition: .version(self.version ?? 0)
        )
        self.sentCursor = record.position?.cursor
        let replies = try await self.tier.probe { try await $0.write([write.expendable], in: ClaimRecords.namespace) }
        guard case .written(let version)? = replies.first else { return false }
        self.record = record
        self.version = version
        return true
    }
}
