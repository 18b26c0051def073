// SPDX-License-Identifier: Apache-2.0

import Holdfast
import HoldfastCore
import Synchronization

/// Changes one key in the source and in the cache.
///
/// Write-behind: the change goes to the queue, and then to the cache. Write-through: the change goes to the source under the
/// lock of the key, and then to the cache. An error that leaves the source unknown ends the freshness of the entry, and
/// the cache forgets a key whose change it cannot take. A ``HoldOff`` covers a slow writer, a late commit and the death of
/// the process; a local cache ends the freshness after each `loadLease` instead.
struct SourceWrite<Key: Hashable & Sendable, Value: Sendable>: Sendable {
    let cache: Cache<Key, Value>
    let key: Key
    let action: CacheAction<Value>
    /// Removes the key from the cache.
    let forget: @Sendable () async throws -> Void
    /// Begins the hold-off of a shared cache anew.
    var renewHoldOff: @Sendable () async throws -> Void = {}
    /// Ends the freshness of the entry of a shared cache.
    var expire: @Sendable () async throws -> Void = {}

    /// Changes the key, after earlier changes of the same key.
    ///
    /// - Parameters:
    ///   - apply: Changes the key in the cache.
    ///   - prepare: Prepares the entry for a write-through, and returns the lock under which all processes write the
    ///     key; `nil` without one.
    /// - Throws: As ``Cache/writeToSource(_:for:options:)``, and the errors of `prepare`.
    func run(apply: () async throws -> Void, prepare: () async throws -> Lease? = { nil }) async throws {
        guard let source = self.cache.source else {
            throw CacheError(.invalidArgument, "the cache \(self.cache.name) has no writer; set `writing` to use one")
        }
        guard self.key == self.key else {
            throw CacheError(
                .invalidArgument,
                "this key is not equal to itself (it may contain a NaN), so its changes cannot be ordered"
            )
        }
        try await self.cache.calls.counting(.write) {
            try await source.locks.withLock(for: [self.key]) {
                guard let behind = source.behind else {
                    return try await self.writeThrough(to: source, under: prepare(), apply: apply)
                }
                // The queue first: a reader finds the change there if the cache evicts it.
                try await behind.enqueue(self.action, for: self.key)
                // The change is accepted, so no error reaches the caller from here on.
                let isApplied = (try? await apply()) != nil
                if !isApplied || behind.hasOutlived(self.action, for: self.key) { await self.forgetKey() }
            }
        }
    }

    private func writeThrough(to source: SourceAccess<Key, Value>, under lease: Lease?, apply: () async throws -> Void)
        async throws
    {
        do {
            try await self.callWriter(of: source, under: lease)
        } catch {
            self.cache.counts.withLock { $0.writeFailures &+= 1 }
            // The source may have the change in spite of the error, or get it later.
            await self.endFreshness(forLateCommitTo: source)
            await lease?.release()
            throw (error as? PartialWriteFailure<Key>)?.failures[self.key] ?? error
        }
        // The source has the change, so no error reaches the caller from here on.
        self.cache.counts.withLock { $0.writes &+= 1 }
        // When the lock is lost, before or during the change of the cache, its new holder may have written a newer value.
        let isLost = { lease.map { (try? $0.checkValid()) == nil } ?? false }
        let isApplied = isLost() ? false : (try? await apply()) != nil
        if !isApplied || isLost() { await self.forgetKey() }
        await lease?.release()
    }

    /// Calls the writer, and keeps the values of the key short-lived while that takes long, because the commit may come at any time.
    private func callWriter(of source: SourceAccess<Key, Value>, under lease: Lease?) async throws {
        let holdOff = self.cache.tierClient?.holdOff
        let renewals = RepeatedJob(every: holdOff?.renewalInterval ?? source.loadLease, in: self.cache.service) {
            guard holdOff != nil else { return self.cache.endFreshness(of: self.key) }
            do { try await self.renewHoldOff() } catch { self.cache.noteTierFailure(error) }
        }
        defer { renewals.stop() }
        let token = self.cache.service.locks?.hasLastingTokens == true ? lease?.fencingToken : nil
        let version = source.versions.next(token: token, now: self.cache.now)
        try await source.writer.write([CacheChange(key: self.key, action: self.action, version: version)])
    }

    private func endFreshness(forLateCommitTo source: SourceAccess<Key, Value>) async {
        guard self.cache.tierClient == nil else { return await self.changeEntry(by: self.expire) }
        self.cache.endFreshness(of: self.key)
        for count in 1...HoldOff.leasesOfLateCommit {
            let time = self.cache.now.after(source.loadLease * count)
            _ = self.cache.service.timers.schedule(at: time) { [weak cache, key] in cache?.endFreshness(of: key) }
        }
    }

    private func forgetKey() async { await self.changeEntry(by: self.forget) }

    /// Changes the entry and reports an error; for a cancelled caller, in a task of the service, for one timeout at most.
    private func changeEntry(by change: @escaping @Sendable () async throws -> Void) async {
        @Sendable func changeOrReport() async {
            do { try await change() } catch { self.cache.invalidationFailed(error) }
        }
        guard Task.isCancelled, let tierClient = self.cache.tierClient else { return await changeOrReport() }
        self.cache.remove(self.key)
        let ended = Wakeup()
        let isAdded = self.cache.service.tasks.add {
            await changeOrReport()
            ended.wake(.finished)
        }
        guard isAdded else { return await changeOrReport() }
        guard self.cache.service.isRunning else { return }
        let timers = self.cache.service.timers
        let timer = timers.schedule(at: self.cache.now.after(tierClient.tier.timeout)) { ended.wake(.timer) }
        _ = await ended.waitUncancelled()
        timers.cancel(timer)
    }
}

/// The writer of a cache, and the order of its changes.
final class SourceAccess<Key: Hashable & Sendable, Value: Sendable>: Sendable {
    let writer: any CacheWriter<Key, Value>
    /// Allows one change of a key at a time, so that source and cache get the same last value.
    let locks = KeyedLock<Key>()
    /// The queue of write-behind; `nil` for write-through.
    let behind: WriteBehind<Key, Value>?
    let versions: ChangeVersions
    /// How long an old value may outlive the commit of a write-through.
    let loadLease: Duration

    init?(_ configuration: CacheConfiguration<Key, Value>, name: String, service: CacheService) {
        guard let writing = configuration.writing else { return nil }
        self.loadLease = configuration.loadLease
        self.writer = writing.writer
        self.versions = ChangeVersions(first: writing.firstVersion)
        switch writing.mode {
        case .through: self.behind = nil
        case .behind(let options, var access):
            access?.cache = name
            access?.packing = ValuePacking(configuration)
            self.behind = WriteBehind(
                name,
                writing: writing,
                options: options,
                journal: access.map { ChangeJournal($0, service: service) },
                service: service
            )
        }
    }
}

// The write-behind queue when the service stops.
extension Cache {
    func beginDrain() { self.source?.behind?.beginDrain() }

    func drained(by time: Int64) async { await self.source?.behind?.drained(by: time) }
}
