// SPDX-License-Identifier: Apache-2.0

import HoldfastCore
import HoldfastTiers

/// The invalidation generations of a namespace, in one string so that each read gets them all as of the same moment.
///
/// ```
/// HFC1M 1763914407000002 1763914407000000⏎               current generation, generation of everything
/// 1763914406000000 1766592807000000 0006 ␀epoch⏎         the epoch, in the form of a prefix
/// 1763914407000001 1766506407000000 0006 users/⏎         a prefix: generation, end in µs, length in bytes
/// ```
///
/// If the value is damaged, it is unknown which entries it made invalid. All entries are then invalid until the next
/// invalidation writes the value again. The scripts follow the same rule.
///
/// **The server may lose any key.** The value has all invalidations since its epoch, and entries from before are invalid.
/// The scripts replace a value that is missing or has no epoch.
///
/// After a master has lost changes, a line `␀minimum` follows the epoch; see ``LossDetector``.
///
/// Each invalidated tag has a key with its generation. An index tells whether a tag without a key has lost it:
///
/// ```
/// HFC1G 0000000000000000 1763914407000002⏎SLOTS       lowest generation of all tags, current one at the last write
/// 0000000000000000#5d8f03a1763914407000002            a group: generation of unlisted tags, digests and generations
/// ```
///
/// The index has a slot of 16 digits for each of 256 groups, with the highest generation of the group. That generation
/// applies to all tags of a lost group. The current generation of the namespace applies to all tags of a lost index.
struct GenerationRecord: Sendable {
    /// The prefix whose line has the epoch.
    static let epochPrefix = "\0epoch"
    /// The prefix whose line has the minimum.
    static let minimumPrefix = "\0minimum"
    private static let head = 40
    private static let prefixHead = 39
    private static let space = UInt8(ascii: " ")
    private static let newline = UInt8(ascii: "\n")

    /// The exclusive limit of generations; Lua scripts cannot add 1 to higher numbers.
    static let limit = CacheRecord.highestVersion
    /// The generations to use if the value is damaged: all entries are invalid, also those that are loaded from now on.
    static let unreadable = GenerationRecord(marks: TierMarks(current: 0, all: TierMarks.unreadable), end: .max)

    /// The generations of invalidations.
    let marks: TierMarks
    /// The version and generation below which caches use no entry; 0 if no master has lost changes.
    private(set) var minimum: UInt64 = 0
    private let epoch: UInt64
    /// When the epoch expires by the server's clock, in µs; 0 without an epoch.
    private let end: UInt64

    /// Creates a record; without an epoch, it stands for a missing value.
    init(marks: TierMarks = TierMarks(), epoch: UInt64 = 0, end: UInt64 = 0) {
        (self.marks, self.epoch, self.end) = (marks, epoch, end)
    }

    /// Whether the value has an epoch that outlives entries that are written at a time of the server's clock, in µs.
    func lasts(from time: UInt64) -> Bool { self.end > time + UInt64(CacheLimits.longestLife.nanoseconds / 1000) }

    /// Returns the result of a read, in which entries from before the epoch are invalid.
    ///
    /// Programs that know no epoch write the generation 0 until the first invalidation. Such entries stay valid,
    /// because the scripts invalidate everything if the server may have lost generations.
    ///
    /// - Parameters:
    ///   - entries: The entries.
    ///   - minimum: The version and generation below which they are invalid too.
    /// - Returns: The result.
    func reading(_ entries: [TierEntry], minimum: UInt64) -> TierReading {
        var reading = TierReading(entries: entries, marks: self.marks)
        let generations = entries.map { $0.payload.flatMap(Envelope.generation) }
        if self.marks.all == 0, generations.contains(0) {
            for case (let index, let generation?) in generations.enumerated()
            where generation > 0 && generation < self.epoch {
                reading.entries[index].payload = nil
            }
        } else {
            reading.marks.all = max(self.marks.all, self.epoch)
        }
        reading.marks.all = max(reading.marks.all, minimum)
        // The generation of an entry says nothing if another shard has the generations.
        for index in entries.indices where entries[index].version < minimum { reading.entries[index].payload = nil }
        return reading
    }

    /// Parses the value; `nil` if it is damaged.
    static func parse(_ bytes: [UInt8]) -> GenerationRecord? {
        guard bytes.count >= Self.head, bytes.starts(with: "HFC1M ".utf8), bytes[22] == Self.space,
            bytes[39] == Self.newline, let current = CacheRecord.decimal(bytes[6..<22]), current < Self.limit,
            let all = CacheRecord.decimal(bytes[23..<39]), all <= current
        else { return nil }
        var generations = TierMarks(current: current, all: all)
        var (epoch, epochEnd, minimum): (UInt64, UInt64, UInt64) = (0, 0, 0)
        var rest = bytes[Self.head...]
        while !rest.isEmpty {
            let start = rest.startIndex
            guard rest.count > Self.prefixHead, let generation = CacheRecord.decimal(rest[start..<start + 16]),
                generation <= current, rest[start + 16] == Self.space,
                let end = CacheRecord.decimal(rest[start + 17..<start + 33]),
                rest[start + 33] == Self.space, let length = CacheRecord.decimal(rest[start + 34..<start + 38]),
                rest[start + 38] == Self.space, rest.count > Self.prefixHead + Int(length),
                let prefix = String(
                    validating: rest[start + Self.prefixHead..<start + Self.prefixHead + Int(length)],
                    as: UTF8.self
                ), rest[start + Self.prefixHead + Int(length)] == Self.newline
            else { return nil }
            rest = rest.dropFirst(Self.prefixHead + Int(length) + 1)
            if prefix == Self.epochPrefix {
                (epoch, epochEnd) = (generation, end)
                continue
            }
            if prefix == Self.minimumPrefix {
                minimum = generation
                continue
            }
            // Swift's `String` can treat different bytes as equal. In this case, invalidate everything rather than too
            // little.
            if let other = generations.prefixes[prefix] { generations.all = max(generations.all, generation, other) }
            generations.prefixes[prefix] = generation
        }
        var record = GenerationRecord(marks: generations, epoch: epoch, end: epochEnd)
        record.minimum = minimum
        return record
    }

    /// Parses the current generation at the start of the value, the lowest one of an index, or that of a tag.
    static func generation(atStartOf bytes: [UInt8]) -> UInt64? {
        if bytes.count >= Self.head, bytes.starts(with: "HFC1G ".utf8) { return CacheRecord.decimal(bytes[6..<22]) }
        return bytes.count == 16
            ? CacheRecord.decimal(bytes[...]) : self.parse(Array(bytes.prefix(Self.head)))?.marks.current
    }

    /// Parses the generation of a tag; a damaged one makes all entries with the tag invalid.
    static func tag(_ bytes: [UInt8]) -> UInt64 {
        guard bytes.count == 16, let generation = CacheRecord.decimal(bytes[...]), generation < Self.limit else {
            return TierMarks.unreadable
        }
        return generation
    }
}
