// SPDX-License-Identifier: Apache-2.0

import Holdfast
import HoldfastCore
import Synchronization

/// Changes one key in the source and in the cache.
///
/// Write-behind: the change goes to the queue, and then to the cache. Write-through: the change goes to the source under the
/// lock of the key, and then to the cache. The cache forgets the key after an error that leaves the source unknown, and when
/// it cannot take the change.
struct SourceWrite<Key: Hashable & Sendable, Value: Sendable> {
    let cache: Cache<Key, Value>
    let key: Key
    let action: CacheAction<Value>
    /// Removes the key from the cache.
    let forget: @Sendable () async throws -> Void

    /// Changes the key, after earlier changes of the same key.
    ///
    /// - Parameters:
    ///   - apply: Changes the key in the cache.
    ///   - lock: Acquires the lock under which all processes write the key; returns `nil` without one.
    /// - Throws: As ``Cache/writeToSource(_:for:options:)``, and the errors of `lock` and ``forget``.
    func run(apply: () async throws -> Void, lock: () async throws -> Lease? = { nil }) async throws {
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
                    return try await self.writeThrough(to: source, lock: lock, apply: apply)
                }
                // The queue first: a reader finds the change there if the cache evicts it.
                try await behind.enqueue(self.action, for: self.key)
                // The change is accepted, so no error reaches the caller from here on.
                let isApplied = (try? await apply()) != nil
                if !isApplied || behind.hasOutlived(self.action, for: self.key) { await self.forgetKey() }
            }
        }
    }

    private func writeThrough(
        to source: SourceAccess<Key, Value>,
        lock: () async throws -> Lease?,
        apply: () async throws -> Void
    ) async throws {
        let lease = try await lock()
        do {
            let token = self.cache.service.writeLocks?.hasLastingTokens == true ? lease?.fencingToken : nil
            let version = source.versions.next(token: token, now: self.cache.now)
            try await source.writer.write([CacheChange(key: self.key, action: self.action, version: version)])
        } catch {
            self.cache.counts.withLock { $0.writeFailures &+= 1 }
            // The source may have the change in spite of the error.
            await self.forgetKey()
            await lease?.release()
            throw (error as? PartialWriteFailure<Key>)?.failures[self.key] ?? error
        }
        self.cache.counts.withLock { $0.writes &+= 1 }
        do {
            // When the lock is lost, before or during the change of the cache, its new holder may have written a newer value.
            let isLost = { lease.map { (try? $0.checkValid()) == nil } ?? false }
            let isApplied = isLost() ? false : (try? await apply()) != nil
            if !isApplied || isLost() { try await self.forget() }
        } catch {
            // The source has the change, and the cache may have an older value.
            if Task.isCancelled { await self.forgetKey() }
            await lease?.release()
            throw error
        }
        await lease?.release()
    }

    /// Removes the key from the cache.
    ///
    /// For a cancelled caller this happens in a task of the service, without a wait.
    private func forgetKey() async {
        let (cache, forget) = (self.cache, self.forget)
        let work: CacheService.Job = {
            do {
                try await forget()
            } catch {
                cache.invalidationFailed(error)
            }
        }
        guard Task.isCancelled else { return await work() }
        cache.remove(self.key)
        if !cache.service.tasks.add(work) {
            cache.invalidationFailed(CacheError(.notRunning, "the cache service has stopped"))
        }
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
    let validation: (@Sendable (Value) throws -> Void)?

    init(_ writing: CacheWriting<Key, Value>, packing: ValuePacking, name: String, service: CacheService) {
        self.writer = writing.writer
        self.versions = ChangeVersions(first: writing.firstVersion)
        self.validation = writing.validation
        switch writing.mode {
        case .through: self.behind = nil
        case .behind(let options, var access):
            access?.cache = name
            access?.packing = packing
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
