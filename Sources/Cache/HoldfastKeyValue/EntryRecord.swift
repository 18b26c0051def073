// SPDX-License-Identifier: Apache-2.0

import HoldfastCore
import HoldfastTiers

/// An entry or a tombstone as it is stored, and the rules for replacing it.
///
/// The record has its own times, because the servers cannot end an entry and its tombstone separately. The value is
/// `HFK1`, the seven numbers of ``encoded``, their FNV-1a checksum (8 bytes each, big-endian), and the envelope.
///
/// Only writes with a fencing token are ever compared by their base version. A record without a token has the id of its
/// write in that field.
struct EntryRecord: Sendable {
    /// Tells a write from all others, also from those with equal bytes.
    struct WriteID: Sendable {
        /// Higher than any version, and not the number that stands for no base version.
        fileprivate let number = UInt64.random(in: 1 << 63 ..< .max)
    }

    /// What becomes of a change.
    enum Decision: Sendable {
        case store(EntryRecord)
        /// Nothing has to be stored.
        case reply(TierWriteReply)
    }

    private static let magic: UInt64 = 0x4846_4B31
    private static let headLength = 4 + 7 * 8
    /// Where the envelope begins; the bytes before it decide on a replacement.
    static let payloadOffset = headLength + 8

    private(set) var version: UInt64 = 0
    private var origin = EntryOrigin(token: 0, baseVersion: nil)
    /// The epoch of the generation table under which the entry was written.
    private(set) var epoch: UInt64 = 0
    private var writtenAt: UInt64 = 0
    private var entryEnd: UInt64 = 0
    private var tombstoneEnd: UInt64 = 0
    private(set) var payload: ArraySlice<UInt8> = []

    /// Creates the record of a key that has nothing.
    init() {}

    /// Creates a placeholder: a record that says nothing about its key, with bytes that no other has.
    init(placeholderOf id: WriteID) { self.origin.baseVersion = id.number }

    /// Reads the value of an item; `nil` if it is damaged or of another program.
    init?(_ value: ArraySlice<UInt8>) {
        if value.isEmpty { return }
        var reader = ByteReader(value)
        guard reader.number(4) == Self.magic else { return nil }
        let numbers = (0..<7).compactMap { _ in reader.number(8) }
        guard reader.number(8) == FNV1a.hash(value.prefix(Self.headLength)), numbers[0] < CacheLimits.highestVersion
        else { return nil }
        self.version = numbers[0]
        self.origin = EntryOrigin(token: numbers[1], baseVersion: numbers[2] == .max ? nil : numbers[2])
        (self.epoch, self.writtenAt) = (numbers[3], numbers[4])
        (self.entryEnd, self.tombstoneEnd) = (numbers[5], numbers[6])
        self.payload = reader.rest
    }

    var encoded: [UInt8] {
        let numbers = [
            self.version, self.origin.token, self.origin.baseVersion ?? .max, self.epoch, self.writtenAt, self.entryEnd,
            self.tombstoneEnd,
        ]
        var bytes: [UInt8] = []
        bytes.reserveCapacity(Self.payloadOffset + self.payload.count)
        bytes.append(Self.magic, width: 4)
        for number in numbers { bytes.append(number, width: 8) }
        bytes.append(FNV1a.hash(bytes), width: 8)
        bytes += self.payload
        return bytes
    }

    // MARK: - Reading

    func hasEntry(at now: ServerTime) -> Bool { now.earliest < self.entryEnd }

    func hasTombstone(at now: ServerTime) -> Bool { now.earliest < self.tombstoneEnd }

    /// Whether the record is the entry or tombstone of a write; always `false` for one with a fencing token.
    func isResult(of id: WriteID) -> Bool { self.version > 0 && self.origin.baseVersion == id.number }

    /// Returns what a read finds; an entry of another epoch has ended, because its invalidations are unknown.
    func entry(in epoch: UInt64, at now: ServerTime) -> TierEntry {
        let isValid = self.hasEntry(at: now) && self.epoch == epoch
        guard isValid || self.hasTombstone(at: now) else { return .absent }
        let age = Duration.microseconds(now.latest - min(self.writtenAt, now.latest))
        return TierEntry(payload: isValid ? Array(self.payload) : nil, version: self.version, age: age)
    }

    /// Returns how long the server has to keep the record.
    ///
    /// It outlasts its end, so that the next version is higher even if the writer's time is behind.
    func timeToLive(at now: ServerTime) -> Duration {
        let left = Duration.microseconds(max(self.entryEnd, self.tombstoneEnd, now.earliest) - now.earliest)
        return min(left, CacheLimits.markLife) + KeyValueSwap.shortestTimeToLive
    }

    // MARK: - Changing

    /// Applies the rules of `TierWrite.Condition`.
    func applying(_ write: TierWrite, id: WriteID, in epoch: UInt64, at now: ServerTime) -> Decision {
        var next = self.successor(id: id, at: now)
        (next.epoch, next.entryEnd, next.payload) = (epoch, now.end(after: write.timeToLive), write.payload[...])
        if write.tombstoneTTL > .zero { next.tombstoneEnd = max(self.tombstoneEnd, now.end(after: write.tombstoneTTL)) }
        var baseVersion: UInt64?
        if case .version(let seen) = write.condition {
            baseVersion = self.baseVersionOfReplacement(token: write.token, seen: seen, in: epoch, at: now)
            guard baseVersion != nil else { return .reply(.refused(version: self.version)) }
        }
        if write.token != 0 { next.origin = EntryOrigin(token: write.token, baseVersion: baseVersion) }
        return .store(next)
    }

    /// Returns the version on which a conditional write is based; `nil` if it must not replace the record.
    private func baseVersionOfReplacement(token: UInt64, seen: UInt64, in epoch: UInt64, at now: ServerTime) -> UInt64?
    {
        let isValid = self.hasEntry(at: now) && self.epoch == epoch
        guard isValid || self.hasTombstone(at: now) else { return seen }
        let origin = EntryOrigin(token: isValid ? self.origin.token : 0, baseVersion: self.origin.baseVersion)
        return origin.baseVersionOfReplacement(token: token, seen: seen, version: self.version)
    }

    /// Returns the tombstone that replaces the record.
    func removed(for timeToLive: Duration, id: WriteID, at now: ServerTime) -> EntryRecord {
        var next = self.successor(id: id, at: now)
        next.tombstoneEnd = max(self.tombstoneEnd, now.end(after: timeToLive))
        return next
    }

    /// The record as if its entry had expired, so that it refuses the same late writes.
    var withoutEntry: EntryRecord {
        var rest = self
        (rest.entryEnd, rest.payload) = (0, [])
        return rest
    }

    /// Versions follow the clock of the server, so that they also grow when it has lost the record.
    private func successor(id: WriteID, at now: ServerTime) -> EntryRecord {
        var next = EntryRecord(placeholderOf: id)
        next.version = max(self.version + 1, now.earliest)
        (next.writtenAt, next.tombstoneEnd) = (now.earliest, self.tombstoneEnd)
        return next
    }
}
