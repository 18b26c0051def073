// SPDX-License-Identifier: Apache-2.0

import HoldfastCore
package import HoldfastTiers

/// The invalidation generations of a namespace, all in one item, so that either all of them are known or none.
///
/// A server may evict the item like any other. The next table has another epoch, and entries of another epoch are
/// invalid: the loss of a generation costs loads, and never makes an entry valid again.
///
/// The value is `HFML`, epoch, current generation, generation of everything, generation of all tags that are not listed
/// (8 bytes each), the number of prefixes (2), and for each its generation (8), its TTL in seconds (4), its length (2)
/// and its bytes; then the number of tags (2), and for each a hash (8), its generation (8) and its TTL in seconds (4).
/// The last 8 bytes are the FNV-1a checksum of those before.
package struct GenerationTable: Sendable {
    /// A generation and the time at which it is not needed any more.
    struct Entry: Sendable, Hashable {
        var generation: UInt64
        var end: ContinuousClock.Instant
    }

    /// The maximum number of tags with generations of their own.
    package static let maximumTags = 4096
    private static let magic: UInt64 = 0x4846_4D4C

    /// Identifies the table among all that the namespace had; higher than all generations of earlier ones.
    package let epoch: UInt64
    package private(set) var current: UInt64
    package private(set) var all: UInt64
    /// The generation of all tags that are not listed.
    package private(set) var otherTags: UInt64 = 0
    private(set) var prefixes: [[UInt8]: Entry] = [:]
    private(set) var tags: [UInt64: Entry] = [:]

    /// Creates a table without invalidations.
    ///
    /// - Parameters:
    ///   - epoch: The epoch.
    ///   - isFirst: Whether no client has read an earlier table. Otherwise everything that was loaded before is
    ///     invalid.
    package init(epoch: UInt64, isFirst: Bool) {
        self.epoch = epoch
        self.current = isFirst ? 0 : epoch
        self.all = self.current
    }

    /// Whether the table also invalidates what was loaded under earlier ones.
    package var coversEarlierOnes: Bool { self.all >= self.epoch }

    // MARK: - Generations

    /// The generations as the tier reports them.
    package var marks: TierMarks {
        var generations = TierMarks(current: self.current, all: self.all)
        for (bytes, entry) in self.prefixes {
            let prefix = String(decoding: bytes, as: UTF8.self)
            // Swift's `String` can treat different bytes as equal. In this case, invalidate everything.
            if let other = generations.prefixes[prefix] {
                generations.all = max(generations.all, entry.generation, other)
            }
            generations.prefixes[prefix] = entry.generation
        }
        return generations
    }

    /// The number of invalidations that are remembered one by one.
    package var count: Int { self.tags.count + self.prefixes.count + (self.all > 0 ? 1 : 0) }

    /// Returns the generation of a tag.
    package func generation(of tag: String) -> UInt64 { self.tags[Self.hash(tag)]?.generation ?? self.otherTags }

    /// Returns the generation of a tag; `nil` if it may be in the archive, and is not among some that were read there.
    func generation(of tag: String, besides archived: [UInt64: UInt64]) -> UInt64? {
        self.otherTags == 0 || self.lists(tag) ? self.generation(of: tag) : archived[Self.hash(tag)]
    }

    static func hash(_ tag: String) -> UInt64 { PlacementHash.mixed(FNV1a.hash(tag.utf8)) }

    /// Adds invalidations, and returns the generation of each.
    package mutating func add(_ batch: [Invalidation], now: ContinuousClock.Instant) -> [UInt64] {
        batch.map { self.invalidate($0.scope, keepFor: $0.keepFor, now: now) }
    }

    /// Adds an invalidation.
    ///
    /// - Parameters:
    ///   - scope: The entries.
    ///   - keepFor: How long the generation is kept.
    ///   - now: The current time.
    /// - Returns: The new generation.
    package mutating func invalidate(
        _ scope: InvalidationScope,
        keepFor: Duration,
        now: ContinuousClock.Instant
    ) -> UInt64 {
        let generation = max(self.current, self.epoch) + 1
        let end = now.advanced(by: min(max(keepFor, .seconds(1)), CacheLimits.markLife))
        self.current = generation
        self.prefixes = self.prefixes.filter { $0.value.end > now }
        switch scope {
        case .all: self.invalidateAll(generation)
        case .prefix(let prefix):
            let bytes = Array(prefix.prefix(fittingAmong: self.prefixes.keys).utf8)
            self.prefixes = self.prefixes.filter { !$0.key.starts(with: bytes) }
            if bytes.isEmpty {
                self.invalidateAll(generation)
            } else {
                self.prefixes[bytes] = Entry(generation: generation, end: end)
            }
        case .tag(let tag):
            let hash = Self.hash(tag)
            self.tags[hash] = Entry(generation: generation, end: max(end, self.tags[hash]?.end ?? end))
            if self.tags.count > Self.maximumTags { self.dropTags(now: now) }
        }
        return generation
    }

    /// Invalidates everything, also what was loaded under a generation that the server has lost.
    package mutating func invalidateAll(above lost: UInt64) {
        self.current = max(self.current, self.epoch, lost) + 1
        self.invalidateAll(self.current)
    }

    private mutating func invalidateAll(_ generation: UInt64) {
        self.all = generation
        self.prefixes = [:]
    }

    /// Makes room by giving all tags that are not listed the highest generation of those that are dropped.
    private mutating func dropTags(now: ContinuousClock.Instant) {
        self.tags = self.tags.filter { $0.value.end > now }
        guard self.tags.count > Self.maximumTags else { return }
        let oldest = self.tags.sorted { $0.value.generation < $1.value.generation }.prefix(Self.maximumTags / 4)
        for (hash, entry) in oldest {
            self.otherTags = max(self.otherTags, entry.generation)
            self.tags[hash] = nil
        }
    }

    // MARK: - Tags in a second table

    /// The number of tags with generations of their own.
    package var tagCount: Int { self.tags.count }

    /// Whether a tag has a generation of its own.
    package func lists(_ tag: String) -> Bool { self.tags[Self.hash(tag)] != nil }

    /// Whether this table has all tags that were moved out of another one.
    package func isArchive(of table: GenerationTable) -> Bool {
        self.epoch == table.epoch && self.current >= table.otherTags
    }

    /// Moves the tags to an archive, so that this table stays small.
    ///
    /// Without the archive, the table gives all tags the highest of the moved generations.
    ///
    /// - Parameters:
    ///   - earlier: The archive that the server has.
    ///   - now: The current time.
    /// - Returns: The new archive, which must be stored before this table.
    package mutating func moveTags(to earlier: GenerationTable?, now: ContinuousClock.Instant) -> GenerationTable {
        var archive = earlier.flatMap { $0.isArchive(of: self) ? $0 : nil } ?? self
        archive.current = max(archive.current, self.current)
        archive.prefixes = [:]
        archive.tags.merge(self.tags) { Entry(generation: max($0.generation, $1.generation), end: max($0.end, $1.end)) }
        archive.dropTags(now: now)
        self.removeTags()
        return archive
    }

    /// Gives all tags the highest generation of those that are listed.
    mutating func removeTags() {
        self.otherTags = self.tags.values.reduce(self.otherTags) { max($0, $1.generation) }
        self.tags = [:]
    }

    // MARK: - Bytes

    /// Reads the value of an item; `nil` if it is damaged or of another program.
    ///
    /// - Parameters:
    ///   - value: The value.
    ///   - age: How many seconds ago it was written.
    ///   - now: The current time.
    package init?(_ value: ArraySlice<UInt8>, age: UInt32, now: ContinuousClock.Instant) {
        var (reader, checksum) = (ByteReader(value.dropLast(8)), ByteReader(value.suffix(8)))
        guard checksum.number(8) == FNV1a.hash(reader.rest), reader.number(4) == Self.magic,
            let epoch = reader.number(8), let current = reader.number(8), let all = reader.number(8),
            let otherTags = reader.number(8), let prefixes = reader.number(2),
            max(epoch, current) < CacheLimits.highestVersion
        else { return nil }
        (self.epoch, self.current, self.all, self.otherTags) = (epoch, current, all, otherTags)
        func entry() -> Entry? {
            guard let generation = reader.number(8), let left = reader.number(4) else { return nil }
            return Entry(generation: generation, end: now.advanced(by: .seconds(Int64(left) - Int64(age))))
        }
        for _ in 0..<prefixes {
            guard let entry = entry(), let length = reader.number(2), let prefix = reader.bytes(Int(length)) else {
                return nil
            }
            self.prefixes[Array(prefix)] = entry
        }
        guard let tags = reader.number(2) else { return nil }
        for _ in 0..<tags {
            guard let hash = reader.number(8), let entry = entry() else { return nil }
            self.tags[hash] = entry
        }
    }

    /// Encodes the table.
    ///
    /// - Parameter now: The current time.
    /// - Returns: The value of the item.
    package func encoded(now: ContinuousClock.Instant) -> [UInt8] {
        var bytes: [UInt8] = []
        func append(_ entry: Entry) {
            let seconds = (now.duration(to: entry.end).millisecondsRoundedUp + 999) / 1000
            bytes.append(entry.generation, width: 8)
            bytes.append(UInt64(UInt32(clamping: seconds)), width: 4)
        }
        bytes.append(Self.magic, width: 4)
        for number in [self.epoch, self.current, self.all, self.otherTags] { bytes.append(number, width: 8) }
        bytes.append(UInt64(self.prefixes.count), width: 2)
        for (prefix, entry) in self.prefixes {
            append(entry)
            bytes.append(UInt64(prefix.count), width: 2)
            bytes += prefix
        }
        let tags = self.tags.filter { $0.value.end > now }
        bytes.append(UInt64(tags.count), width: 2)
        for (hash, entry) in tags {
            bytes.append(hash, width: 8)
            append(entry)
        }
        bytes.append(FNV1a.hash(bytes), width: 8)
        return bytes
    }
}
