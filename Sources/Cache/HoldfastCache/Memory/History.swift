// SPDX-License-Identifier: Apache-2.0

import HoldfastCore

/// What happened to the keys of one shard of the memory recently.
///
/// A ring buffer of the last ``capacity`` events. Keys are identified by 32 bits of their hashes, which differ in each
/// process; one lookup in 30 million finds an event of another key. Adding an event takes a few nanoseconds and
/// allocates only once.
@usableFromInline
struct KeyHistory: Sendable {
    /// What happened to a key.
    @usableFromInline
    enum Cause: UInt8, Sendable {
        case expired, evicted, removed, elsewhere, tag, prefix, all, failed, abandoned, superseded, unwanted

        /// The cause that listeners of removals get.
        @usableFromInline
        var removal: RemovalCause {
            switch self {
            case .expired: .expired
            case .evicted: .evicted
            default: .invalidated
            }
        }
    }

    /// What happened to a key, and when.
    @usableFromInline
    struct Event: Sendable {
        @usableFromInline
        let cause: Cause
        /// The time in nanoseconds, on the cache's clock.
        @usableFromInline
        let time: Int64
        /// A tag, a prefix, or the type of an error.
        @usableFromInline
        let detail: String?

        @inlinable
        init(_ cause: Cause, at time: Int64, detail: String? = nil) {
            self.cause = cause
            self.time = time
            self.detail = detail
        }
    }

    /// An event of a key in the buffer.
    struct Record: Sendable, Hashable {
        let fingerprint: UInt32
        /// The time in nanoseconds, on the cache's clock.
        let time: Int64
        let cause: Cause
    }

    /// The number of events that a shard remembers, in about 3 KiB.
    static var capacity: Int { 128 }

    private var records: ContiguousArray<Record> = []
    /// The position of the next event once the buffer is full.
    private var next = 0
    /// The details of some events: a tag, a prefix, or the type of an error.
    private var details: [Int: String] = [:]

    /// Creates an empty history.
    @usableFromInline
    init() {}

    /// Whether no event was dropped yet.
    private(set) var isComplete = true

    /// Adds an event.
    mutating func note(_ event: Event, of hash: UInt64) {
        self.note(event, fingerprint: MemoryIndex.fingerprint(hash))
    }

    /// Adds an event, by the half of the hash that the index stores.
    mutating func note(_ event: Event, fingerprint: UInt32) {
        let record = Record(fingerprint: fingerprint, time: event.time, cause: event.cause)
        let index = self.next
        if self.records.count < Self.capacity {
            if self.records.isEmpty { self.records.reserveCapacity(Self.capacity) }
            self.records.append(record)
        } else {
            self.records[index] = record
            self.isComplete = false
        }
        self.next = index + 1 == Self.capacity ? 0 : index + 1
        if event.detail != nil || !self.details.isEmpty { self.details[index] = event.detail }
    }

    /// The events of a key, the latest first.
    func incidents(of hash: UInt64) -> [(record: Record, detail: String?)] {
        let fingerprint = MemoryIndex.fingerprint(hash)
        // Backwards from the latest event, around the buffer.
        return (0..<self.records.count).compactMap { steps in
            let index = (self.next - 1 - steps + 2 * Self.capacity) % Self.capacity
            return self.records[index].fingerprint == fingerprint ? (self.records[index], self.details[index]) : nil
        }
    }
}

/// The last loads of one shard of the memory that stored a value, each with its leader.
///
/// A ring buffer of the last ``capacity`` loads, with keys as in ``KeyHistory``. Reads do not write to it.
struct LoadHistory: Sendable {
    /// A load.
    struct Record: Sendable {
        let fingerprint: UInt32
        /// When it ended, in nanoseconds on the cache's clock.
        let time: Int64
        /// The duration in nanoseconds.
        let duration: Int64
        /// Which process called the loader.
        let leader: Leader
    }

    /// The process that called a loader.
    enum Leader: Sendable {
        /// This process, with the owner and fencing token of its lock.
        case own(OwnerID?, FencingToken?)
        /// Another process, which wrote the value to the tier.
        case tier
    }

    /// The number of loads that a shard remembers, in at most 5 KiB.
    static var capacity: Int { 64 }

    private var records: ContiguousArray<Record> = []
    /// The position of the next load once the buffer is full.
    private var next = 0

    /// Adds a load.
    mutating func note(_ hash: UInt64, leader: Leader, at time: Int64, duration: Int64) {
        let fingerprint = MemoryIndex.fingerprint(hash)
        let record = Record(fingerprint: fingerprint, time: time, duration: duration, leader: leader)
        if self.records.count < Self.capacity {
            self.records.append(record)
        } else {
            self.records[self.next] = record
        }
        self.next = self.next + 1 == Self.capacity ? 0 : self.next + 1
    }

    /// The last load of a key, if it is remembered.
    func last(of hash: UInt64) -> Record? {
        let fingerprint = MemoryIndex.fingerprint(hash)
        return self.records.filter { $0.fingerprint == fingerprint }.max { $0.time < $1.time }
    }
}
