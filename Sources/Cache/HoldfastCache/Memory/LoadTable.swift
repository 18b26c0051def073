// SPDX-License-Identifier: Apache-2.0

/// What is in progress for the keys of one shard: loads, write-throughs, and the pauses after failed loads.
///
/// A load that nobody may join stays until it ends. It can still write to the tier, so it must learn of each change of its
/// key. Timeouts, health reports and the end of the service all find the loads here.
@usableFromInline
struct LoadTable: Sendable {
    private enum Status {
        /// New callers may join the load; at most one of a key is open.
        case open
        /// The load continues for the callers that it has.
        case closed
        /// The load has no callers, and may still run.
        case abandoned
    }

    private struct Member {
        var load: Load?
        var status = Status.open
        /// Whether the load has a timer of its own.
        var hasTimer = false
    }

    /// A write-through of a local cache, of which a key has one at a time.
    struct Write {
        /// The invalidation generation before the call of the writer.
        let generation: UInt64
        var isSuperseded = false
    }

    /// The limit bounds memory when callers ask for many keys that cannot be loaded.
    private static var maximumFailures: Int { 4096 }
    /// The number of slots beyond which an empty table frees its memory.
    private static var keptSlots: Int { 256 }

    private var members: ContiguousArray<Member> = []
    private var freeSlots: ContiguousArray<Int32> = []
    private var index = MemoryIndex()
    private var writes: [BoxedKey: Write] = [:]
    private var failures: [BoxedKey: LoadFailure] = [:]
    /// When the timer of the shard is due; `Int64.max` if it has none.
    private var timerEnd = Int64.max
    /// The number of loads that have begun.
    private(set) var begun = 0

    @usableFromInline
    var isEmpty: Bool { self.index.count == 0 && self.failures.isEmpty && self.writes.isEmpty }
    @usableFromInline
    var hasFailures: Bool { !self.failures.isEmpty }

    /// All loads, in no order.
    var all: [Load] { self.members.compactMap { $0.load } }

    /// The keys of all loads, writes and failures, in no order and possibly repeated.
    var keys: [BoxedKey] { self.all.map(\.key) + self.writes.keys + self.failures.keys }

    /// The invalidation generation in which the oldest load or write began.
    var oldestGeneration: UInt64? { (self.all.map(\.generation) + self.writes.values.map(\.generation)).min() }

    /// Returns the first slot with a load of a key that meets a condition; -1 if there is none.
    @inline(__always)
    private func slot(of key: BoxedKey, where matches: (Member) -> Bool) -> Int {
        let slot = self.index.find(key.hash) { slot in
            let member = self.members[Int(slot)]
            return member.load?.key == key && matches(member)
        }
        return Int(slot)
    }

    private func slot(of load: Load) -> Int {
        Int(self.index.find(load.key.hash) { self.members[Int($0)].load === load })
    }

    private func members(of key: BoxedKey) -> [Member] {
        var found: [Member] = []
        _ = self.slot(of: key) { member in
            found.append(member)
            return false
        }
        return found
    }

    // MARK: - Loads

    /// The load of a key that new callers may join.
    func open(_ key: BoxedKey) -> Load? {
        let slot = self.slot(of: key) { $0.status == .open }
        return slot < 0 ? nil : self.members[slot].load
    }

    /// The number of abandoned loads of a key.
    func abandoned(_ key: BoxedKey) -> Int { self.members(of: key).count { $0.status == .abandoned } }

    /// The number of those whose loaders have ignored their cancellation.
    func ignoringCancellation(_ key: BoxedKey) -> Int {
        self.members(of: key).count { $0.load?.withState { $0.phase } == .ignoringCancellation }
    }

    /// Adds a load, which supersedes the open one of its key.
    ///
    /// - Returns: Whether the timer of the shard has to be set to the deadline of this load.
    mutating func begin(_ load: Load) -> Bool {
        if let other = self.open(load.key) {
            other.supersede()
            self.close(other)
        }
        let slot = self.freeSlots.popLast() ?? Int32(self.members.count)
        if Int(slot) == self.members.count { self.members.append(Member()) }
        self.members[Int(slot)] = Member(load: load)
        self.index.insert(MemoryIndex.fingerprint(load.key.hash), slot: slot)
        self.begun &+= 1
        guard load.deadline < self.timerEnd else { return false }
        self.timerEnd = load.deadline
        return true
    }

    /// Follows the timer of the shard, and returns the loads that need timers of their own from now on.
    mutating func takeLoads(atTimerEnd time: Int64) -> [Load] {
        guard time == self.timerEnd else { return [] }
        self.timerEnd = .max
        return self.members.indices.compactMap { slot in
            exchange(&self.members[slot].hasTimer, with: true) ? nil : self.members[slot].load
        }
    }

    /// Lets no further caller join a load.
    mutating func close(_ load: Load) { _ = self.move(load, to: .closed) }

    /// Lets no further caller join any load, and returns them.
    mutating func closeAll() -> [Load] {
        for slot in self.members.indices where self.members[slot].status == .open {
            self.members[slot].status = .closed
        }
        return self.all
    }

    /// Abandons a load, and returns whether it had neither ended nor been abandoned.
    mutating func abandon(_ load: Load) -> Bool { self.move(load, to: .abandoned) }

    private mutating func move(_ load: Load, to status: Status) -> Bool {
        let slot = self.slot(of: load)
        guard slot >= 0, self.members[slot].status != .abandoned else { return false }
        self.members[slot].status = status
        return true
    }

    /// Removes a load that has ended, and returns whether it had been abandoned.
    mutating func end(_ load: Load) -> Bool {
        let slot = self.slot(of: load)
        guard slot >= 0 else { return false }
        let wasAbandoned = self.members[slot].status == .abandoned
        self.members[slot].load = nil
        self.freeSlots.append(Int32(slot))
        self.index.remove(MemoryIndex.fingerprint(load.key.hash), slot: Int32(slot))
        if self.index.count == 0, self.members.count > Self.keptSlots {
            self.members = []
            self.freeSlots = []
            self.index = MemoryIndex()
        }
        return wasAbandoned
    }

    // MARK: - Changes of keys

    /// Lets a write-through learn of the changes of its key.
    mutating func beginWrite(of key: BoxedKey, generation: UInt64) { self.writes[key] = Write(generation: generation) }

    mutating func endWrite(of key: BoxedKey) -> Write? { self.writes.removeValue(forKey: key) }

    /// Prevents the loads of a key from being stored and joined, except those that have read the version of the change.
    mutating func supersedeLoads(of key: BoxedKey, by version: UInt64 = 0) {
        if !self.writes.isEmpty { self.writes[key]?.isSuperseded = true }
        for case let load? in self.members(of: key).map(\.load) {
            if version > 0, load.withState({ $0.seenVersion }) == version { continue }
            load.supersede()
            self.close(load)
        }
    }

    /// Follows a change of a key, and returns the failure that is forgotten.
    mutating func supersede(_ key: BoxedKey, by version: UInt64 = 0) -> LoadFailure? {
        self.supersedeLoads(of: key, by: version)
        return self.forgetFailure(of: key)
    }

    // MARK: - Failures

    /// The error that callers of a key get: none after an invalidation, which may have removed its cause.
    func failure(of key: BoxedKey, at now: Int64) -> LoadFailure? {
        guard self.hasFailures, let failure = self.failures[key], now < failure.until else { return nil }
        return failure.tags?.admits(failure.generation) ?? true ? failure : nil
    }

    /// Remembers the error of a load, and returns the one that it replaces.
    mutating func remember(_ failure: LoadFailure) -> LoadFailure? {
        let key = failure.key
        let old = self.forgetFailure(of: key)
        if self.failures.count < Self.maximumFailures, key.hasKey(of: key) { self.failures[key] = failure }
        return old
    }

    mutating func forgetFailure(of key: BoxedKey) -> LoadFailure? {
        self.hasFailures ? self.failures.removeValue(forKey: key) : nil
    }

    /// Removes the failures that have ended by a time, and returns them.
    mutating func forgetFailures(endedBy time: Int64) -> [LoadFailure] {
        self.failures.values.filter { $0.until <= time }.compactMap { self.forgetFailure(of: $0.key) }
    }
}

/// The error of a load, which callers get for a while instead of a new load.
final class LoadFailure: Sendable {
    let key: BoxedKey
    let error: any Error
    let until: Int64
    /// The entity tag, the tags and the invalidation generation of the load.
    let entityTag: String?
    let tags: TagSet?
    let generation: UInt64

    init(_ error: any Error, of load: Load, until: Int64) {
        self.key = load.key
        self.error = error
        self.until = until
        self.entityTag = load.function?.entityTag
        self.tags = load.tags
        self.generation = load.generation
    }
}
