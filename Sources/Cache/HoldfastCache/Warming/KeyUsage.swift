// SPDX-License-Identifier: Apache-2.0

import HoldfastCore

/// How often the most used keys of a cache were read in some time.
struct KeyUsage: Sendable {
    /// The time for which the tier has one record; periods are numbered from 1970 on.
    static let period: Duration = .seconds(15 * 60)
    static let periodsPerDay: Int64 = 96
    /// The number of days from which keys are predicted.
    static let days: Int64 = 3
    /// The largest number of keys in a record, and of their bytes.
    static let maximumKeys = 1000
    private static let maximumBytes = 64 * 1024

    /// The number of reads by the name of the key.
    private(set) var reads: [String: Int] = [:]

    init() {}

    /// Reads a record of the tier; one that is missing or damaged has no keys.
    init(_ payload: [UInt8]?) {
        let decoded = payload.flatMap { try? JSONCacheCodec<[String: Int]>().decode($0[...]) }
        for (name, count) in decoded ?? [:] { self.add(count, to: name) }
    }

    /// Returns the number of the period of a time since 1970.
    static func period(at time: Duration) -> Int64 { time.nanoseconds / self.period.nanoseconds }

    mutating func add(_ count: Int, to name: String) {
        if count > 0 { self.reads[name, default: 0] += min(count, Int(Int32.max)) }
    }

    mutating func add(_ other: KeyUsage) {
        for (name, count) in other.reads { self.add(count, to: name) }
    }

    /// The names, the most used one first.
    var ranking: [String] {
        self.reads.sorted { $0.value == $1.value ? $0.key < $1.key : $0.value > $1.value }.map(\.key)
    }

    /// Returns the record for the tier, with as many of the most used keys as fit.
    func encoded() throws -> [UInt8] {
        var kept: [String: Int] = [:]
        var size = 0
        for name in self.ranking.prefix(Self.maximumKeys) {
            size += name.utf8.count
            guard size <= Self.maximumBytes else { break }
            kept[name] = self.reads[name]
        }
        return try JSONCacheCodec<[String: Int]>().encode(kept)
    }

    /// Returns the names that are in at least two of the records, the most used one first.
    static func recurring(in records: [KeyUsage]) -> [String] {
        let sum = records.reduce(into: KeyUsage()) { $0.add($1) }
        return sum.ranking.filter { name in records.count { $0.reads[name] != nil } >= 2 }
    }
}
