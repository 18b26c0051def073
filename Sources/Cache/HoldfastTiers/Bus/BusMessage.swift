// SPDX-License-Identifier: Apache-2.0

/// A message that tells other processes which keys have changed and what was invalidated.
///
/// It never contains values.
///
/// ```
/// "HFB" 1 | origin 8 | sequence 8 | namespace: length 1, bytes | changes: each kind 1, number 8, text: length 2, bytes
/// ```
///
/// Kinds: 1 a writer changed a key, 2 a process loaded a key, 3 a tag, 4 a prefix, 5 everything was invalidated, 6 a
/// key was expired. The number is the version of the key or the generation of the invalidation. A process that receives
/// an unknown kind, from a newer version of this library, checks its memory against the tier.
///
/// The first change may contain the sender's ``keyspace`` instead: kind 2 with the number 0 and a string that starts
/// with a zero byte. Versions of this library that do not know it take it for the change of a key that they do not
/// have.
package struct BusMessage: Sendable, Hashable {
    /// A change that a message reports.
    package enum Change: Sendable, Hashable {
        /// A writer changed or removed a key.
        ///
        /// Older values must not be served any more.
        case changed(key: String, version: UInt64)
        /// A process loaded a newer value.
        ///
        /// Older values are stale.
        case refreshed(key: String, version: UInt64)
        /// A key was expired.
        ///
        /// Older values are stale, and values that are being loaded must not be stored.
        case expired(key: String, version: UInt64)
        /// Entries were invalidated.
        case invalidated(InvalidationScope, generation: UInt64)
        /// A kind that this version of the library does not know.
        case unknown
    }

    /// The sender: a random number for each start of a process.
    package var origin: UInt64
    /// The number of the message among those of the sender, from 1.
    package var sequence: UInt64
    /// The ``CacheTier/keyspace`` of the sender; empty if unknown.
    package var keyspace = ""
    /// The name of the cache.
    package var namespace: String
    /// The changes.
    package var changes: [Change]

    /// The namespace of the messages with which operators ask for reports.
    package static let reportNamespace = "holdfast:reports"

    private static let magic: [UInt8] = [0x48, 0x46, 0x42, 1]
    /// The first byte of a string that is a keyspace and not a key.
    private static let keyspacePrefix = "\0"

    /// Creates a message.
    package init(origin: UInt64, sequence: UInt64, namespace: String, changes: [Change]) {
        self.origin = origin
        self.sequence = sequence
        self.namespace = namespace
        self.changes = changes
    }

    /// The encoded message.
    package var encoded: [UInt8] {
        var bytes = Self.magic
        bytes.reserveCapacity(128)
        bytes.append(self.origin, width: 8)
        bytes.append(self.sequence, width: 8)
        bytes.append(UInt64(self.namespace.utf8.count), width: 1)
        bytes += self.namespace.utf8
        let keyspace =
            self.keyspace.isEmpty ? [] : [Change.refreshed(key: Self.keyspacePrefix + self.keyspace, version: 0)]
        for change in keyspace + self.changes {
            guard let (kind, number, text) = change.parts else { continue }
            bytes.append(kind)
            bytes.append(number, width: 8)
            bytes.append(UInt64(text.utf8.count), width: 2)
            bytes += text.utf8
        }
        return bytes
    }

    /// Decodes a message; returns `nil` when the bytes are not one.
    package init?(_ bytes: [UInt8]) {
        guard bytes.starts(with: Self.magic), bytes.count <= CacheLimits.maximumMessage else { return nil }
        var reader = ByteReader(bytes.dropFirst(Self.magic.count))
        guard let origin = reader.number(8), let sequence = reader.number(8), let length = reader.number(1),
            let namespace = reader.text(Int(length))
        else { return nil }
        var changes: [Change] = []
        while !reader.isAtEnd {
            guard let kind = reader.number(1), let number = reader.number(8), let length = reader.number(2),
                let text = reader.text(Int(length))
            else { return nil }
            changes.append(Change(kind: UInt8(kind), number: number, text: text))
        }
        var keyspace = ""
        if case .refreshed(let text, 0)? = changes.first, text.utf8.starts(with: Self.keyspacePrefix.utf8) {
            keyspace = String(text.unicodeScalars.dropFirst())
            changes.removeFirst()
        }
        self.init(origin: origin, sequence: sequence, namespace: namespace, changes: changes)
        self.keyspace = keyspace
    }

    /// Whether the message may concern the entries of a tier.
    package func concerns(_ keyspace: String) -> Bool {
        self.keyspace.isEmpty || keyspace.isEmpty || self.keyspace.utf8.elementsEqual(keyspace.utf8)
    }
}

extension BusMessage.Change {
    /// Whether a caller was told that the change has taken effect.
    ///
    /// The highest number stands for a change that failed, but may still have taken effect.
    package var isPromised: Bool {
        if case .refreshed = self { return false }
        return self.parts?.number != .max
    }

    /// Whether a tier takes its key, tag or prefix.
    package var isWithinLimits: Bool {
        let limit = if case .invalidated(.tag, _) = self { CacheLimits.maximumTag } else { CacheLimits.maximumKey }
        return self.parts?.text.utf8.count ?? 0 <= limit
    }

    /// The size in an encoded message.
    package var encodedSize: Int { self.parts.map { 11 + $0.text.utf8.count } ?? 0 }

    /// The fields in an encoded message; `nil` for an unknown change.
    package var parts: (kind: UInt8, number: UInt64, text: String)? {
        switch self {
        case .changed(let key, let version): (1, version, key)
        case .refreshed(let key, let version): (2, version, key)
        case .expired(let key, let version): (6, version, key)
        case .invalidated(.tag(let tag), let generation): (3, generation, tag)
        case .invalidated(.prefix(let prefix), let generation): (4, generation, prefix)
        case .invalidated(.all, let generation): (5, generation, "")
        case .unknown: nil
        }
    }

    /// The same change of another key, tag or prefix.
    package func with(text: String) -> Self {
        self.parts.map { Self(kind: $0.kind, number: $0.number, text: text) } ?? self
    }

    fileprivate init(kind: UInt8, number: UInt64, text: String) {
        switch kind {
        case 1: self = .changed(key: text, version: number)
        case 2: self = .refreshed(key: text, version: number)
        case 3: self = .invalidated(.tag(text), generation: number)
        case 4: self = .invalidated(.prefix(text), generation: number)
        case 5: self = .invalidated(.all, generation: number)
        case 6: self = .expired(key: text, version: number)
        default: self = .unknown
        }
    }
}

/// The last message of each sender, by which a receiver notices missing ones.
package struct BusSequences: Sendable {
    /// The meaning of the number in a message.
    package enum Verdict: Sendable, Hashable {
        /// No message is missing.
        case next
        /// The message was received before.
        case repeated
        /// Messages before this one are missing.
        case gap
    }

    /// The maximum number of senders that are remembered.
    private static let most = 4096

    private var last: [UInt64: UInt64] = [:]
    private var order: [UInt64] = []

    /// Creates a table without senders.
    package init() {}

    /// Records a message.
    ///
    /// Messages of a sender that is not known are missing unless this is its first one: they may concern entries in
    /// memory.
    package mutating func take(origin: UInt64, sequence: UInt64) -> Verdict {
        let before = self.last[origin]
        if before == nil {
            if self.order.count >= Self.most { self.last[self.order.removeFirst()] = nil }
            self.order.append(origin)
        }
        guard sequence > before ?? 0 else { return .repeated }
        self.last[origin] = sequence
        return sequence == (before ?? 0) + 1 ? .next : .gap
    }
}
