// SPDX-License-Identifier: Apache-2.0

import HoldfastCore

/// What the server has for a key: the plain value, and what the note says about it.
struct StoredEntry: Sendable, Hashable {
    /// The plain value; `nil` without one.
    var value: [UInt8]?
    /// The version; 0 if there was neither a value nor a removal.
    var version: UInt64 = 0
    /// The envelope without the value; empty for a value of the partner.
    var head: [UInt8] = []
    /// The time since the write in µs.
    var age: Int64 = 0
    /// The remaining TTL of the value in ms; -1 for no end.
    var ttl: Int64 = 0

    /// Nothing.
    static let absent = StoredEntry()
}

/// The note of Holdfast about a value, which `entry.lua` writes and describes.
struct StoredNote: Sendable, Hashable {
    private static let digits = 20
    /// The length before the envelope.
    static let headStart = 140
    /// The digest that stands for no value.
    private static let noValue = [UInt8](repeating: UInt8(ascii: "-"), count: 40)
    /// The longest value of which all bytes are hashed.
    private static let longestHashed = 512
    /// How much the noted end of a value may differ from that of Redis, in µs.
    private static let tolerance: Int64 = 5000

    private let version: UInt64
    private let ends: Int64
    private let removed: Int64
    private let digest: ArraySlice<UInt8>
    private let head: ArraySlice<UInt8>

    /// Parses a note; `nil` if it is damaged.
    init?(_ bytes: [UInt8]) {
        guard bytes.count >= Self.headStart else { return nil }
        func number(_ field: Int) -> Int64? {
            Int64(String(decoding: bytes[field * Self.digits..<(field + 1) * Self.digits], as: UTF8.self))
        }
        guard let version = number(0), version > 0, let ends = number(3), let removed = number(4) else { return nil }
        (self.version, self.ends, self.removed) = (UInt64(version), ends, removed)
        self.digest = bytes[100..<Self.headStart]
        self.head = bytes[Self.headStart...]
    }

    /// Compares the note with what is at the key of the value.
    ///
    /// - Parameters:
    ///   - value: The value; `nil` without one.
    ///   - ttl: Its remaining TTL in ms; -1 for no end.
    ///   - now: The time of the server in µs.
    /// - Returns: The entry; `nil` if the partner has changed the value or it has ended, which `read.lua` writes down.
    func entry(value: [UInt8]?, ttl: Int64, now: Int64) -> StoredEntry? {
        var entry = StoredEntry(value: value, version: self.version, head: Array(self.head), ttl: ttl)
        entry.age = max(0, now - Int64(self.version))
        guard let value else {
            guard self.digest.elementsEqual(Self.noValue) else { return nil }
            if !self.head.isEmpty { return self.ends > now ? entry : nil }
            return self.removed > now ? entry : nil
        }
        let isLong = value.count > Self.longestHashed
        if isLong, ttl < 0 || abs(now + ttl * 1000 - self.ends) > Self.tolerance { return nil }
        let half = Self.longestHashed / 2
        let hashed = isLong ? Array("\(value.count):".utf8) + value.prefix(half) + value.suffix(half) : value
        let start = String(SHA1.start(hashed[...]), radix: 16)
        return self.digest.prefix(8).elementsEqual((String(repeating: "0", count: 8 - start.count) + start).utf8)
            ? entry : nil
    }
}
