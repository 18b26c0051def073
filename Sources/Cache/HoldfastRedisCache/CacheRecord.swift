// SPDX-License-Identifier: Apache-2.0

import HoldfastCore
import HoldfastTiers

/// The value at the key of an entry: a head that is readable in `redis-cli`, and the envelope.
///
/// ```
/// HFC2V 1763914407000000 00000000000000000042 1763914406000000 5d8f03a1⏎ENVELOPE
/// HFC2T 1763914407000001 00000000000000000000 1763914407000001 0c44e7b2⏎
/// HFC2G 1763914407000002 00000000000000000042 1763914407000001 1763914408000000 9e1a6c3d⏎ENVELOPE
/// HFC2P 1763914407000003 00000000000000000000 1763914447000003 71b0c5aa⏎
/// ```
///
/// The letter after `HFC2` is the kind: `V` for an entry, `T` for a tombstone. `G` is an entry that was written over a
/// tombstone and ends before it. When it ends, the key counts as the tombstone again, so that the server still rejects
/// values that were loaded before the removal.
///
/// `P` is a placeholder, which gives a missing key a version while it is loaded. The value is stored only if the key
/// still has that version, so the loss of a tombstone cannot admit it. Its last number is its end.
///
/// The numbers are version, token and base version, and for `G` the end by the clock of the server. The base version is
/// the version that the writer expected to replace. A writer that expected the same version and has a higher token may
/// replace the entry. A conditional write without a token stores its ``WriteID`` there.
///
/// The last eight digits are the start of the SHA-1 of the text up to the space before them. They protect the head
/// only, since the envelope has its own checksum. The hash is SHA-1 because Redis offers it to scripts. Any other value
/// at the key is damaged or belongs to another program.
struct CacheRecord: Sendable, Hashable {
    enum Kind: Sendable, Hashable {
        case entry
        case tombstone
        /// An entry that ends before its tombstone.
        case ending
        /// No entry, but a version for loads, and its end by the server's clock in µs.
        case placeholder(end: UInt64)
    }

    /// The length of the head of a `G` entry, the longest one.
    static let longestHead = 87
    /// The length of the start of an envelope that contains its generation and its times.
    private static let envelopeHead = 46
    /// The length of all other heads.
    private static let head = 70
    /// The length of the checksum with the space before it and the line break after it.
    private static let seal = 10
    /// The highest version; Lua scripts cannot add 1 to higher numbers.
    static let highestVersion: UInt64 = 9_007_199_254_740_990
    /// How far a version may be ahead of the server's clock, in µs: one day.
    ///
    /// The clocks of servers differ and can be set back. A version that is further ahead is damaged. It would reject
    /// valid writes for too long.
    static let furthestAhead: UInt64 = 24 * 60 * 60 * 1_000_000

    let kind: Kind
    let version: UInt64
    let token: UInt64
    let payload: ArraySlice<UInt8>
    /// When an entry ends before its key does, by the server's clock in µs.
    private var end = UInt64.max

    /// Reads the value at a key; `nil` if it is empty, damaged or of another program.
    init?(_ bytes: [UInt8]) {
        guard bytes.count >= Self.head, bytes[0..<4].elementsEqual("HFC2".utf8), bytes[5] == UInt8(ascii: " "),
            let version = Self.decimal(bytes[6..<22]), version <= Self.highestVersion,
            bytes[22] == UInt8(ascii: " "), let token = Self.decimal(bytes[23..<43]),
            bytes[43] == UInt8(ascii: " "), let base = Self.decimal(bytes[44..<60])
        else { return nil }
        let head: Int
        switch bytes[4] {
        case UInt8(ascii: "V"): (self.kind, head) = (.entry, Self.head)
        case UInt8(ascii: "T"): (self.kind, head) = (.tombstone, Self.head)
        case UInt8(ascii: "P"): (self.kind, head) = (.placeholder(end: base), Self.head)
        case UInt8(ascii: "G"):
            guard bytes.count >= Self.longestHead, bytes[60] == UInt8(ascii: " "),
                let end = Self.decimal(bytes[61..<77])
            else { return nil }
            (self.kind, self.end, head) = (.ending, end, Self.longestHead)
        default: return nil
        }
        guard bytes[head - 1] == UInt8(ascii: "\n"), bytes[head - Self.seal] == UInt8(ascii: " "),
            Self.hexadecimal(bytes[head - Self.seal + 1..<head - 1]) == SHA1.start(bytes[..<(head - Self.seal)])
        else { return nil }
        self.version = version
        self.token = token
        self.payload = bytes[head...]
    }

    /// Returns the entry as the result of a read.
    ///
    /// Versions are timestamps, or slightly higher if two writes arrived within one µs or the server's clock was set
    /// back. An entry whose version is further ahead than ``furthestAhead`` counts as absent, as in the scripts.
    ///
    /// - Parameters:
    ///   - time: The server's clock, in µs.
    ///   - isForLoad: Whether the reader needs the version of a placeholder.
    /// - Returns: The entry.
    func entry(at time: UInt64, isForLoad: Bool) -> TierEntry {
        if case .placeholder = self.kind { return TierEntry(payload: nil, version: isForLoad ? self.version : 0) }
        guard self.version <= time + Self.furthestAhead else { return .absent }
        // An oversized payload is damaged or of another program. A generation above the limit is invalid, and no
        // invalidation would ever exceed it.
        let hasPayload =
            self.kind != .tombstone && self.payload.count <= RedisCacheTier.maximumPayload
            && (Envelope.generation(of: Array(self.payload.prefix(Self.envelopeHead))) ?? 0) < GenerationRecord.limit
        let age = Duration.microseconds(Int64(clamping: time - min(time, self.version)))
        return TierEntry(payload: hasPayload ? Array(self.payload) : nil, version: self.version, age: age)
    }

    /// Whether the entry may have become a tombstone at a time in µs, which can be that of another node of a cluster.
    func mayHaveEnded(at time: UInt64) -> Bool { self.end < time + 2_000_000 }

    /// Whether the record may expire during the load that follows a read at a time of the server's clock, in µs.
    func mayExpire(duringLoadAt time: UInt64, for purpose: TierReadPurpose) -> Bool {
        guard let timeout = purpose.loadTimeout else { return false }
        if case .placeholder(let end) = self.kind { return end < time + UInt64(timeout.nanoseconds / 1000) }
        guard self.kind != .tombstone, let times = Self.times(of: self.payload) else { return false }
        let age = Duration.microseconds(Int64(clamping: time - min(time, self.version)))
        return purpose.extendsEntry(endingIn: times.kept - age, isFresh: age < times.fresh, loadTime: times.load)
    }

    /// Returns how long an envelope is fresh and kept, and how long its load took; `nil` for other bytes.
    static func times(of payload: ArraySlice<UInt8>) -> (fresh: Duration, kept: Duration, load: Duration)? {
        let head = Array(payload.prefix(Self.envelopeHead))
        guard head.count == Self.envelopeHead, Envelope.generation(of: head) != nil else { return nil }
        func time(at offset: Int) -> Duration {
            .nanoseconds(head[offset..<offset + 8].reduce(Int64(0)) { $0 << 8 | Int64($1) })
        }
        return (time(at: 14), time(at: 30), time(at: 38))
    }

    /// Parses a decimal number whose digits fill the slice.
    static func decimal(_ digits: ArraySlice<UInt8>) -> UInt64? {
        var number: UInt64 = 0
        for digit in digits {
            guard (0x30...0x39).contains(digit) else { return nil }
            let (tenfold, isTooMuch) = number.multipliedReportingOverflow(by: 10)
            let (sum, isStillTooMuch) = tenfold.addingReportingOverflow(UInt64(digit - 0x30))
            guard !isTooMuch, !isStillTooMuch else { return nil }
            number = sum
        }
        return number
    }

    /// Parses a number of eight lower-case hexadecimal digits, as in Redis scripts.
    private static func hexadecimal(_ digits: ArraySlice<UInt8>) -> UInt32? {
        var number: UInt32 = 0
        for digit in digits {
            switch digit {
            case 0x30...0x39: number = number << 4 | UInt32(digit - 0x30)
            case 0x61...0x66: number = number << 4 | UInt32(digit - 0x57)
            default: return nil
            }
        }
        return number
    }

    /// Returns a decimal number with leading zeros.
    static func digits(_ number: UInt64, width: Int) -> String {
        let text = String(number)
        return String(repeating: "0", count: max(0, width - text.utf8.count)) + text
    }
}
