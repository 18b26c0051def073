// SPDX-License-Identifier: Apache-2.0

import HoldfastCore

/// The entry of a key while a caller waits for the source to take its change.
///
/// A commit can come at any time from the call of the writer on, also after its error and after the death of the process.
/// The entry therefore has a ``HoldOff`` meanwhile; a local cache ends its freshness after each `loadLease` instead.
protocol WriteThroughEntry: Sendable {
    /// The number from which the version of the change is made; `nil` without a lock that outlasts the process.
    var rank: UInt64? { get }
    var hasLostLock: Bool { get }
    /// How often ``renewHoldOff()`` is called while the writer runs.
    var renewalInterval: Duration { get }

    /// Waits for the lock under which all processes write the key.
    func lock() async throws
    /// Takes the lock unless it is held already, and begins the hold-off.
    func beginHoldOff() async throws
    func renewHoldOff() async
    /// Ends the freshness of the entry after an error of the writer.
    func expire() async
    /// Stores the state that the source has got, or removes the key if the source may have a newer one.
    func commit(_ change: CheckedChange) async
    /// Releases the lock; the last call in any case.
    func end() async
}

/// The new state of a key, which the cache is known to accept.
struct CheckedChange: Sendable {
    /// `nil` for a removal.
    let content: EncodedContent?
    let options: CacheOptions
}

/// A change of a key in the source and then in the cache: write-through, and write-behind without a journal.
struct WriteThrough: Sendable {
    let core: CacheCore
    let source: any CacheSource
    /// The key, which no other task of this process writes meanwhile.
    let key: BoxedKey
    let options: CacheOptions
    /// Whether the new value depends on the old one, so that the change cannot do without the lock.
    let isUpdate: Bool

    private var entry: any WriteThroughEntry {
        guard let entries = SharedEntries(of: self.core) else {
            return LocalWriteThrough(core: self.core, key: self.key, renewalInterval: self.source.loadLease)
        }
        return SharedWriteThrough(self.key, in: entries, options: self.options, needsLock: self.isUpdate)
    }

    /// Takes all steps.
    ///
    /// - Parameters:
    ///   - decide: Makes the change; for an update, under the lock.
    ///   - write: Has the source take that change with a version.
    /// - Throws: As ``AsyncCache/writeToSource(_:for:options:)``.
    func run(decide: () async throws -> CheckedChange, write: (UInt64) async throws -> Void) async throws {
        let entry = self.entry
        do {
            if self.isUpdate { try await entry.lock() }
            let change = try await decide()
            try await entry.beginHoldOff()
            let version = await self.source.versions.next(underRank: entry.rank)
            if self.isUpdate, entry.hasLostLock {
                throw CacheError.lostLock(ofUpdateIn: self.core.name, isWritten: false)
            }
            let renewals = RepeatedJob(every: entry.renewalInterval, in: self.core.service) {
                await entry.renewHoldOff()
            }
            do {
                try await write(version)
                renewals.stop()
            } catch {
                renewals.stop()
                // The source may have the change in spite of the error, or get it later.
                await entry.expire()
                throw error
            }
            let wasLost = entry.hasLostLock
            await entry.commit(change)
            if self.isUpdate, wasLost { throw CacheError.lostLock(ofUpdateIn: self.core.name, isWritten: true) }
        } catch {
            await entry.end()
            throw error
        }
        await entry.end()
    }
}

extension ChangeVersions {
    /// The version of a change under a lock with a rank, or else the next one by the clock.
    fileprivate func next(underRank rank: UInt64?) async -> UInt64 {
        guard let rank else {
            await self.readClock()
            return self.next()
        }
        return self.version(ofRank: rank)
    }
}

/// The entry of a local cache during a write-through.
///
/// The written value is as old as the call of the writer. So it is stored like a loaded one: unless the key was changed or
/// invalidated since.
private struct LocalWriteThrough: WriteThroughEntry {
    let core: CacheCore
    let key: BoxedKey
    let renewalInterval: Duration

    var rank: UInt64? { nil }
    var hasLostLock: Bool { false }

    func lock() {}

    func beginHoldOff() {
        let generation = self.core.generations.current
        self.core.access(self.key) { _, table in table.loads.beginWrite(of: self.key, generation: generation) }
    }

    func renewHoldOff() { self.core.endFreshness(of: self.key) }

    func expire() {
        self.core.endFreshness(of: self.key)
        for count in 1...HoldOff.leasesOfLateCommit {
            _ = self.core.service.timers.schedule(at: self.core.now.after(self.renewalInterval * count)) {
                [weak core, key] in core?.endFreshness(of: key)
            }
        }
    }

    func commit(_ change: CheckedChange) {
        let core = self.core
        let tags = core.generations.tags(change.options.tags)
        var new = change.content.map { NewEntry($0.content, for: self.key, in: core, generation: 0, tags: tags) }
        let rule = LifetimeRule(change.options)
        core.access(self.key) { entry, table in
            let write = table.loads.endWrite(of: self.key)
            new?.generation = write?.generation ?? 0
            let isCurrent = write?.isSuperseded == false
            core.replace(&entry, of: self.key, with: isCurrent ? new : nil, rule: rule, in: &table)
        }
    }

    func end() { self.core.access(self.key) { _, table in _ = table.loads.endWrite(of: self.key) } }
}

extension CacheError {
    /// The error of a write that has not begun, because it has got no lock.
    static func noLock(forWriteIn cache: String, because error: any Error) -> CacheError {
        let message = "the lock for a write of \(cache) is unavailable, so the source was not changed"
        return CacheError(.lockUnavailable, message, underlying: error)
    }

    /// The error of an update that would change the cache and not its source.
    static func updateWithoutLoader(in cache: String) -> CacheError {
        CacheError(
            .invalidArgument,
            "the cache \(cache) has a writer, so `update` needs a loader; call it after `withLoader`"
        )
    }

    /// The error of an update beside which another process may have changed the key.
    static func lostLock(ofUpdateIn cache: String, isWritten: Bool) -> CacheError {
        let effect = isWritten ? "the source may have ignored its change" : "the source was not changed"
        return CacheError(.conflict, "an update of \(cache) has lost the lock of its key, so \(effect)")
    }
}
