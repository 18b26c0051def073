// SPDX-License-Identifier: Apache-2.0

import HoldfastTiers
import NIOCore

/// An item of the tier on a server.
///
/// The number that Memcached keeps with a value says what the item is, and how long a tombstone still counts. It can
/// therefore be read without the value:
///
/// | bits | meaning |
/// |---|---|
/// | 24–31 | the ``Marker`` |
/// | 0–23 | how many seconds before the item the entry ends (``Marker/ending``), or the tombstone (``Marker/over``) |
///
/// The value of an entry is `HFM1`, token, base version, epoch (8 bytes each), the time to live of the item in seconds (4),
/// the length of the key if the name of the item has only its digest (2), that key, and the envelope. Numbers are
/// big-endian. An item without value and number is a placeholder: a client has asked for the entry, and there was none.
struct StoredItem: Sendable {
    /// What an item is.
    enum Marker: UInt32, Sendable {
        /// An entry.
        case entry = 0xE0
        /// An entry that was written over a tombstone and outlives it.
        case over = 0xE1
        /// An entry that ends before the tombstone that it was written over; the item is that tombstone then.
        case ending = 0xE2
        /// A tombstone.
        case tombstone = 0xE3
    }

    enum Kind: Sendable, Hashable {
        /// No item, or a placeholder.
        case nothing
        /// A value of another program, or a damaged one.
        case foreign
        case tombstone
        case entry
    }

    /// The base version of an entry that was written without a condition.
    static let noBaseVersion = UInt64.max
    private static let magic: UInt32 = 0x4846_4D31

    private(set) var kind = Kind.nothing
    /// Whether the server has an item, be it a placeholder.
    let exists: Bool
    let cas: UInt64
    private(set) var token: UInt64 = 0
    private(set) var baseVersion = StoredItem.noBaseVersion
    /// The epoch of the generation table under which the entry was written.
    private(set) var epoch: UInt64 = 0
    private(set) var age = Duration.zero
    /// For how many seconds the item must still refuse values that were loaded before the last removal.
    private(set) var tombstoneLeft: UInt32 = 0
    /// The envelope; `nil` if the value was not read or is none.
    private(set) var payload: ByteBuffer?
    /// The key in the item, if its name has only the digest.
    private(set) var longKey: String?

    /// Reads an answer to ``MetaGet``.
    ///
    /// - Parameters:
    ///   - reply: The answer.
    ///   - long: The key that the item must contain, if its name has only the digest.
    init(_ reply: MemcachedReply, long: String? = nil) {
        self.cas = reply.cas
        self.exists = reply.status == .done
        guard self.exists else { return }
        guard let marker = Marker(rawValue: reply.clientFlags >> 24) else {
            self.kind = reply.clientFlags == 0 && reply.size ?? reply.value?.readableBytes == 0 ? .nothing : .foreign
            return
        }
        let (left, gap) = (reply.secondsLeft ?? MetaSet.Life.longest, reply.clientFlags & 0xFF_FFFF)
        let rest = left > gap ? left - gap : 0
        switch marker {
        case .entry: self.kind = .entry
        case .over: (self.kind, self.tombstoneLeft) = (.entry, rest)
        case .ending: (self.kind, self.tombstoneLeft) = (rest > 0 ? .entry : .tombstone, left)
        case .tombstone: (self.kind, self.tombstoneLeft) = (.tombstone, left)
        }
        if let value = reply.value { self.read(value, left: left, long: long) }
    }

    private mutating func read(_ value: ByteBuffer, left: UInt32, long: String?) {
        var value = value
        guard
            let (magic, token, baseVersion, epoch) = value.readMultipleIntegers(
                as: (UInt32, UInt64, UInt64, UInt64).self
            ),
            magic == Self.magic, let (timeToLive, length) = value.readMultipleIntegers(as: (UInt32, UInt16).self),
            let key = value.readString(length: Int(length)), long == nil || key.utf8.elementsEqual((long ?? "").utf8)
        else {
            self.kind = .foreign
            return
        }
        self.longKey = length > 0 ? key : nil
        // The server counts whole seconds.
        self.age = .seconds(Int64(timeToLive > left ? timeToLive - left : 0) + 1)
        guard self.kind == .entry else { return }
        (self.token, self.baseVersion, self.epoch, self.payload) = (token, baseVersion, epoch, value)
    }

    // MARK: - Rules

    /// Returns the version on which a replacement of this item is based.
    ///
    /// Returns `nil` when the writer must not replace it. The rules are those of `TierWrite.Condition.version`.
    ///
    /// - Parameters:
    ///   - token: The fencing token of the writer.
    ///   - seen: The version that the writer has read.
    ///   - version: The version of this item.
    /// - Returns: The base version.
    func baseVersion(for token: UInt64, seen: UInt64, version: UInt64) -> UInt64? {
        let origin = EntryOrigin(
            token: self.token,
            baseVersion: self.baseVersion == Self.noBaseVersion ? nil : self.baseVersion
        )
        return origin.baseVersionOfReplacement(token: token, seen: seen, version: version)
    }

    // MARK: - Writing

    /// What is written into an item.
    enum Content: Sendable {
        case tombstone(timeToLive: UInt32)
        /// An entry: its write, base version and epoch.
        case entry(TierWrite, baseVersion: UInt64, epoch: UInt64)
    }

    /// Returns the command that writes an item.
    ///
    /// - Parameters:
    ///   - content: What is written.
    ///   - name: The name of the item.
    ///   - left: For how many seconds the tombstone of an earlier removal must still count.
    ///   - condition: When the write takes effect.
    /// - Returns: The command.
    static func command(
        _ content: Content,
        name: ItemNames.Name,
        over left: UInt32,
        if condition: MetaSet.Condition
    ) -> MetaSet {
        let (marker, timeToLive, gap): (Marker, UInt32, UInt32)
        var command = MetaSet(name.text, value: [], condition: condition)
        var numbers: (token: UInt64, baseVersion: UInt64, epoch: UInt64) = (0, Self.noBaseVersion, 0)
        switch content {
        case .tombstone(let own): (marker, timeToLive, gap) = (.tombstone, max(own, left, 1), 0)
        case .entry(let write, let baseVersion, let epoch):
            let (own, left) = (self.seconds(write.timeToLive), max(left, self.seconds(write.tombstoneTTL)))
            (marker, timeToLive, gap) =
                left == 0 ? (.entry, own, 0) : own >= left ? (.over, own, own - left) : (.ending, left, left - own)
            numbers = (write.token, baseVersion, epoch)
            command.value = write.payload
        }
        var head = ByteBuffer()
        let key = name.long ?? ""
        head.writeMultipleIntegers(self.magic, numbers.token, numbers.baseVersion, numbers.epoch)
        head.writeMultipleIntegers(timeToLive, UInt16(clamping: key.utf8.count))
        head.writeString(key)
        command.head = Array(head.readableBytesView)
        command.life = timeToLive == 0 ? .none : .seconds(timeToLive)
        command.clientFlags = marker.rawValue << 24 | gap
        return command
    }

    /// Returns a time to live in the seconds of the server, which may end up to one second early; 0 for less than one.
    static func seconds(_ timeToLive: Duration) -> UInt32 {
        guard timeToLive >= .seconds(1) else { return 0 }
        guard timeToLive < .seconds(Int64(MetaSet.Life.longest) - 1) else { return MetaSet.Life.longest }
        return UInt32(timeToLive.components.seconds) + (timeToLive.components.attoseconds > 0 ? 2 : 1)
    }
}

extension MemcachedProcess {
    /// The CAS values that a server gives in a second, at most.
    private static let rate: UInt64 = 1_000_000

    /// Returns the version or generation of an item with a CAS value.
    ///
    /// Each write of a process gets a higher CAS value than all before, and each process starts later than the one
    /// before. Versions therefore grow on each server, whatever it evicts or forgets.
    func version(of cas: UInt64) -> UInt64 { self.startedAt &* Self.rate &+ cas }
}
