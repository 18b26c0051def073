// SPDX-License-Identifier: Apache-2.0

import HoldfastCore
import HoldfastSystem

/// How far the clocks of a time zone differ from UTC, from the system's time zone database (RFC 8536).
///
/// `FoundationEssentials` knows no named zones, and all of Foundation adds 44 MB to a static program.
package struct TimeZoneRules: Sendable, Hashable {
    static let utc = TimeZoneRules(name: "UTC", changes: [], first: 0, later: nil)

    /// A moment at which the offset changes.
    private struct Change: Sendable, Hashable {
        let time: Int64
        let offset: Int64
    }

    let name: String
    private let changes: [Change]
    private let first: Int64
    /// What holds after the last change that the file lists.
    private let later: PosixTimeZone?

    private init(name: String, changes: [Change], first: Int64, later: PosixTimeZone?) {
        self.name = name
        self.changes = changes
        self.first = first
        self.later = later
    }

    /// The directory of the database.
    private static let directory = "/usr/share/zoneinfo"
    /// Files have up to 4 KiB.
    private static let maximumSize = 1 << 20

    /// Finds a time zone by its name, such as `Europe/Berlin`.
    ///
    /// - Throws: ``LockError`` with code ``LockError/Code/invalidArgument``.
    package init(name: String) throws(LockError) {
        guard name != "UTC" else {
            self = .utc
            return
        }
        let parts = name.split(separator: "/", omittingEmptySubsequences: false)
        let isName = parts.allSatisfy { part in
            !part.isEmpty && part.utf8.allSatisfy { $0.isLetterOrDigit || "_+-".utf8.contains($0) }
        }
        guard isName else { throw Self.error(name, problem: "has a name such as Europe/Berlin") }
        let bytes: [UInt8]
        do {
            let file = try FileDescriptor(opening: "\(Self.directory)/\(name)", flags: O_RDONLY, followsLinks: true)
            bytes = try file.readAll(limit: Self.maximumSize)
        } catch {
            throw Self.error(name, problem: "is not in \(Self.directory); check its name, or install tzdata")
        }
        guard let rules = Self(name: name, file: bytes) else {
            throw Self.error(name, problem: "has a file in \(Self.directory) that cannot be read")
        }
        self = rules
    }

    private static func error(_ name: String, problem: String) -> LockError {
        LockError(.invalidArgument, "the time zone '\(name)' \(problem)")
    }

    /// Reads a file of the database; `nil` if it is damaged.
    init?(name: String, file: [UInt8]) {
        var reader = ByteReader(bytes: file)
        // The first block has times of 32 bits, for old programs.
        guard let old = Header(&reader), old.version >= 2 else { return nil }
        reader.skip(old.size(ofTime: 4))
        guard let header = Header(&reader), header.types > 0 else { return nil }
        var times: [Int64] = []
        for _ in 0..<header.times {
            guard let time = reader.integer(bytes: 8) else { return nil }
            times.append(time)
        }
        guard let indexes = reader.take(header.times) else { return nil }
        var offsets: [Int64] = []
        for _ in 0..<header.types {
            guard let offset = reader.integer(bytes: 4), reader.take(2) != nil else { return nil }
            offsets.append(offset)
        }
        guard indexes.allSatisfy({ Int($0) < offsets.count }) else { return nil }
        reader.skip(header.characters + header.leapSeconds * 12 + header.standardFlags + header.universalFlags)
        guard let footer = reader.line() else { return nil }
        let later = footer.isEmpty ? nil : PosixTimeZone(footer)
        guard footer.isEmpty || later != nil else { return nil }
        let changes = zip(times, indexes).map { Change(time: $0, offset: offsets[Int($1)]) }
        self.init(name: name, changes: changes, first: offsets[0], later: later)
    }

    /// How many seconds the local clock is ahead of UTC at a time, which is given in seconds since 1970.
    package func offset(at time: Int64) -> Int64 {
        guard let last = self.changes.last, time < last.time else {
            return self.later?.offset(at: time) ?? self.changes.last?.offset ?? self.first
        }
        // The first change after the time.
        var (low, high) = (0, self.changes.count)
        while low < high {
            let middle = (low + high) / 2
            if self.changes[middle].time <= time { low = middle + 1 } else { high = middle }
        }
        return low == 0 ? self.first : self.changes[low - 1].offset
    }

    /// When the local clock shows a time: once, or twice when it is set back.
    ///
    /// A time that it leaves out is moved behind the gap.
    func times(ofLocal local: Int64) -> [Int64] {
        let before = self.offset(at: local - CalendarDay.seconds)
        let after = self.offset(at: local + CalendarDay.seconds)
        let times = Set([local - before, local - after]).filter { self.offset(at: $0) == local - $0 }
        return times.isEmpty ? [local - before] : times.sorted()
    }

    /// The counts at the beginning of a block.
    private struct Header {
        let version: Int
        let universalFlags: Int
        let standardFlags: Int
        let leapSeconds: Int
        let times: Int
        let types: Int
        let characters: Int

        init?(_ reader: inout ByteReader) {
            guard let magic = reader.take(4), magic.elementsEqual("TZif".utf8), let version = reader.take(1),
                reader.take(15) != nil
            else { return nil }
            var counts: [Int] = []
            for _ in 0..<6 {
                guard let count = reader.integer(bytes: 4), (0...TimeZoneRules.maximumSize).contains(Int(count)) else {
                    return nil
                }
                counts.append(Int(count))
            }
            // A digit, or 0 for the first version.
            self.version = max(1, Int(version[version.startIndex]) - 0x30)
            self.universalFlags = counts[0]
            self.standardFlags = counts[1]
            self.leapSeconds = counts[2]
            self.times = counts[3]
            self.types = counts[4]
            self.characters = counts[5]
        }

        func size(ofTime width: Int) -> Int {
            self.times * (width + 1) + self.types * 6 + self.characters + self.leapSeconds * (width + 4)
                + self.standardFlags + self.universalFlags
        }
    }

    /// Reads big-endian numbers.
    private struct ByteReader {
        let bytes: [UInt8]
        private var offset = 0

        init(bytes: [UInt8]) { self.bytes = bytes }

        mutating func skip(_ count: Int) { self.offset += count }

        mutating func take(_ count: Int) -> ArraySlice<UInt8>? {
            guard self.offset + count <= self.bytes.count else { return nil }
            defer { self.offset += count }
            return self.bytes[self.offset..<self.offset + count]
        }

        mutating func integer(bytes count: Int) -> Int64? {
            guard let bytes = self.take(count) else { return nil }
            let bits = bytes.reduce(UInt64(0)) { $0 << 8 | UInt64($1) }
            return count == 4 ? Int64(Int32(truncatingIfNeeded: bits)) : Int64(bitPattern: bits)
        }

        /// The text between two line feeds.
        mutating func line() -> String? {
            guard let first = self.take(1), first.first == 0x0A,
                let end = self.bytes[self.offset...].firstIndex(of: 0x0A)
            else { return nil }
            return String(decoding: self.bytes[self.offset..<end], as: UTF8.self)
        }
    }
}

extension UInt8 {
    fileprivate var isLetterOrDigit: Bool {
        (0x30...0x39).contains(self) || (0x41...0x5A).contains(self) || (0x61...0x7A).contains(self)
    }
}
