// SPDX-License-Identifier: Apache-2.0

import Synchronization

/// The loads of one shard of the memory until they end, and the errors of those that have failed a moment ago.
///
/// A load that nobody may join stays too: it can still write to the tier, so it must learn of each change of its key.
@usableFromInline
struct LoadTable: Sendable {
    private enum Standing {
        /// New callers may join the load; at most one of a key is open.
        case open
        /// The load continues for the callers that it has.
        case closed
        /// The load has no callers, and may still run.
        case abandoned
    }

    private struct Member {
        let load: InFlightLoad
        var standing = Standing.open
    }

    /// The limit bounds memory when callers ask for many keys that cannot be loaded.
    private static var maximumFailures: Int { 4096 }

    /// By the hashes of their keys.
    private var members: [UInt64: [Member]] = [:]
    private var failures: [BoxedKey: LoadFailure] = [:]

    @usableFromInline
    var isEmpty: Bool { self.members.isEmpty && self.failures.isEmpty }

    @usableFromInline
    var hasFailures: Bool { !self.failures.isEmpty }

    /// The keys of all loads and failures, in no order and possibly repeated.
    var keys: [BoxedKey] { self.members.values.joined().map { $0.load.key } + self.failures.keys }

    /// The invalidation generation in which the oldest load began.
    var oldestGeneration: UInt64? { self.members.values.joined().lazy.map { $0.load.generation }.min() }

    // MARK: - Loads

    /// The load of a key that new callers may join.
    func open(_ key: BoxedKey) -> InFlightLoad? {
        self.members[key.hash]?.first { $0.standing == .open && $0.load.key == key }?.load
    }

    /// The number of abandoned loads of a key.
    func abandoned(_ key: BoxedKey) -> Int {
        self.members[key.hash]?.count { $0.standing == .abandoned && $0.load.key == key } ?? 0
    }

    /// The number of those whose loaders have ignored their cancellation.
    func lingering(_ key: BoxedKey) -> Int {
        self.members[key.hash]?.count { $0.load.isLingering && $0.load.key == key } ?? 0
    }

    /// Adds a load, which supersedes the open one of its key.
    mutating func begin(_ load: InFlightLoad) {
        if let other = self.open(load.key) {
            other.supersede()
            self.close(other)
        }
        self.members[load.key.hash, default: []].append(Member(load: load))
    }

    /// Adds a load that no caller can join, so that it learns of the changes of its key.
    mutating func watch(_ load: InFlightLoad) {
        self.members[load.key.hash, default: []].append(Member(load: load, standing: .closed))
    }

    /// Lets no further caller join a load.
    mutating func close(_ load: InFlightLoad) { _ = self.move(load, to: .closed) }

    /// Lets no further caller join any load, and returns them.
    mutating func closeAll() -> [InFlightLoad] {
        let loads = self.members.values.joined().map { $0.load }
        for load in loads { self.close(load) }
        return loads
    }

    /// Abandons a load, and returns whether it had neither ended nor been abandoned.
    mutating func abandon(_ load: InFlightLoad) -> Bool { self.move(load, to: .abandoned) }

    private mutating func move(_ load: InFlightLoad, to standing: Standing) -> Bool {
        guard
            let index = self.members[load.key.hash]?.firstIndex(where: { $0.load === load && $0.standing != .abandoned }
            )
        else { return false }
        self.members[load.key.hash]?[index].standing = standing
        return true
    }

    /// Removes a load that has ended, and returns whether it had been abandoned.
    mutating func end(_ load: InFlightLoad) -> Bool {
        load.end()
        guard var others = self.members.removeValue(forKey: load.key.hash) else { return false }
        let member = others.firstIndex { $0.load === load }.map { others.remove(at: $0) }
        if !others.isEmpty { self.members[load.key.hash] = others }
        return member?.standing == .abandoned
    }

    /// Prevents the loads of a key from being stored and joined, except those that have read the version of the change.
    mutating func supersedeLoads(of key: BoxedKey, by version: UInt64 = 0) {
        for member in self.members[key.hash] ?? [] where member.load.key == key {
            if version > 0, member.load.seenVersion.load(ordering: .relaxed) == version { continue }
            member.load.supersede()
            if member.standing == .open { self.close(member.load) }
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
        guard let failure = self.failures[key], now < failure.until else { return nil }
        return failure.tags?.admits(failure.generation) ?? true ? failure : nil
    }

    /// Remembers the error of a load, and returns the one that it replaces.
    mutating func remember(_ failure: LoadFailure) -> LoadFailure? {
        let (key, old) = (failure.key, self.forgetFailure(of: failure.key))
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

    init(_ error: any Error, of load: InFlightLoad, until: Int64) {
        (self.key, self.error, self.until) = (load.key, error, until)
        (self.entityTag, self.tags, self.generation) = (load.entityTag, load.tags, load.generation)
    }
}
