// SPDX-License-Identifier: Apache-2.0

/// The keys that a cache loads before they are asked for; see ``LoadingCache/warm(_:keysPerSecond:onProgress:)``.
///
/// A cache without a tier can use ``keys(_:)``, ``range(_:limit:)`` and ``pattern(_:limit:)``.
public struct WarmingSource<Key: CacheKey>: Sendable {
    enum Kind: Sendable {
        case keys([Key])
        case range(count: Int, limit: Int, key: @Sendable (Int) -> Key)
        case pattern(String, limit: Int)
        case prefix(String)
        case lastRun
        case mostUsed(Int)
    }

    let kind: Kind

    /// The given keys.
    public static func keys(_ keys: some Sequence<Key>) -> Self { Self(kind: .keys(Array(keys))) }

    /// All keys that a pattern with braces makes, whether they are cached or not.
    ///
    /// `product/{1..500}/{en,de}` makes 1,000 keys. `{001..500}` pads numbers with zeros. A backslash makes the next
    /// character plain.
    ///
    /// - Parameters:
    ///   - pattern: The pattern.
    ///   - limit: The largest number of keys. A pattern that makes more is refused before any key is read.
    /// - Returns: The source.
    public static func pattern(_ pattern: String, limit: Int = 100_000) -> Self {
        Self(kind: .pattern(pattern, limit: limit))
    }

    /// All keys of a range of numbers, whether they are cached or not.
    ///
    /// - Parameters:
    ///   - range: The range.
    ///   - limit: The largest number of keys. A longer range is refused before any key is read.
    /// - Returns: The source.
    public static func range(_ range: ClosedRange<Key>, limit: Int = 100_000) -> Self where Key: FixedWidthInteger {
        Self(kind: .range(count: range.clampedCount, limit: limit) { range.lowerBound + Key($0) })
    }

    /// The keys of the entries in the tier whose text starts with a prefix; all entries for an empty one.
    ///
    /// A cache that encrypts refuses it, because its tier has only hashes of keys.
    public static func prefix(_ prefix: String) -> Self { Self(kind: .prefix(prefix)) }

    /// The keys that ``AsyncCache/saveKeys(limit:)`` saved last, in any process.
    public static var lastRun: Self { Self(kind: .lastRun) }

    /// The keys that all processes read most often in the last 24 hours, as ``AsyncCache/recordUsage()`` counted them.
    ///
    /// - Parameter limit: The largest number of keys.
    /// - Returns: The source.
    public static func mostUsed(_ limit: Int) -> Self { Self(kind: .mostUsed(limit)) }
}

/// How far a cache is with ``LoadingCache/warm(_:keysPerSecond:onProgress:)``.
public struct WarmingProgress: Sendable, Hashable {
    /// The keys that were read or loaded so far.
    public var keys = 0
    /// Those of them that have a value.
    public var values = 0
    /// Those of them that could not be read or loaded.
    public var failures = 0
    /// The number of all keys; `nil` while it is unknown.
    public var total: Int?
}
