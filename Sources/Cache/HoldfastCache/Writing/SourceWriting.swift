// SPDX-License-Identifier: Apache-2.0

import Holdfast
import HoldfastCore
import Synchronization

// Writing to the source through a cache of this process.
extension Cache {
    /// Writes a value to the source and to the cache, as configured by ``CacheConfiguration/writing``.
    ///
    /// Changes of one key take effect in the order of the calls. Loads of the key in progress are not stored.
    ///
    /// Without a journal, the call returns when the source has the value, and the cache has no older one. A commit may
    /// arrive up to twice ``CacheConfiguration/loadLease`` after an error of the writer. With a journal, the call writes
    /// to that and to the cache. The source follows soon after; until then reads return the new value, also after its
    /// eviction from memory. A write-behind call waits until the service runs, and for room in the queue if the options
    /// say so.
    ///
    /// - Parameters:
    ///   - value: The value.
    ///   - key: The key.
    ///   - options: Options of the entry in the cache; `nil` for the cache's options.
    /// - Throws: Without a journal: the error of the writer, or `CancellationError`. It is unknown then whether the
    ///   source has the value, and the next read loads the key. Write-behind: ``CacheError`` with code
    ///   ``CacheError/Code/writerFull``, ``CacheError/Code/storage`` or ``CacheError/Code/notRunning``. All:
    ///   ``CacheError/Code/invalidArgument``, also for a value that is not valid, or the error of the codec or the encryption. With a
    ///   journal, a call that throws has changed nothing.
    public func writeToSource(_ value: Value, for key: Key, options: CacheOptions? = nil) async throws {
        try await SourceWrite(of: key, in: self, options: options).set(value)
    }

    /// Removes a key from the source and from the cache, as configured by ``CacheConfiguration/writing``.
    ///
    /// - Parameter key: The key.
    /// - Throws: As ``writeToSource(_:for:options:)``.
    public func removeFromSource(_ key: Key) async throws {
        try await SourceWrite(of: key, in: self, options: nil).set(nil)
    }

    /// Returns the dead letters, by version.
    ///
    /// Only write-behind with a journal has any.
    ///
    /// A later change of a key replaces its dead letter. A journal keeps dead letters over restarts.
    ///
    /// - Returns: The dead letters.
    public func deadLetters() -> [DeadLetter<Key, Value>] { self.source?.behind?.letters() ?? [] }

    /// Retries dead letters, with as many attempts as new changes.
    ///
    /// If the process dies meanwhile, a journal still has them as dead letters.
    ///
    /// - Parameter keys: The keys; `nil` for all.
    /// - Returns: The number of dead letters.
    @discardableResult
    public func retryDeadLetters(_ keys: [Key]? = nil) -> Int {
        self.source?.behind?.revive(keys ?? self.deadLetters().map(\.change.key)) ?? 0
    }

    /// Returns the keys whose changes in the journal this program cannot read, by version.
    ///
    /// Such a change stays until it can be read, a later change of its key replaces it, or
    /// ``discardDeadLetters(_:)`` deletes it.
    ///
    /// - Returns: The keys.
    public func unreadableChanges() -> [Key] {
        self.source?.behind?.journal?.unreadable.sorted { $0.value < $1.value }.map(\.key) ?? []
    }

    /// Deletes dead letters and unreadable changes.
    ///
    /// They are never written. They come back with the next run if the service ends before the journal has recorded
    /// that, which needs the tier of a shared cache.
    ///
    /// - Parameter keys: The keys.
    /// - Returns: The number of deleted changes.
    /// - Throws: ``CacheError`` with code ``CacheError/Code/storage`` when the journal cannot be written. The service
    ///   keeps trying.
    @discardableResult
    public func discardDeadLetters(_ keys: [Key]) async throws -> Int {
        try await self.source?.behind?.discard(keys) ?? 0
    }
}

// Writing to the source through a cache that may be shared.
extension AsyncCache {
    /// Writes a value to the source, the tier and memory, as configured by ``CacheConfiguration/writing``, and notifies
    /// the other processes.
    ///
    /// ``Cache/writeToSource(_:for:options:)`` describes the modes. In addition:
    ///
    /// - One process at a time writes a key, under the lock `cache-write/NAME/KEY`.
    /// - Without a journal, the entry is made to end within ``CacheConfiguration/loadLease`` before the writer runs. So
    ///   no process keeps the old value if this one dies, or cannot reach the tier after the commit. The observer then
    ///   gets `invalidationFailed`, and the call succeeds.
    /// - With a journal, the process keeps the lock until the source has the change, and hurries when another one waits
    ///   for it. While the lock store is down, the call does without the lock.
    ///
    /// - Parameters:
    ///   - value: The value.
    ///   - key: The key.
    ///   - options: Options of the entry in the cache; `nil` for the cache's options.
    /// - Throws: As ``Cache/writeToSource(_:for:options:)``. Also, without any change, ``CacheError`` with code
    ///   ``CacheError/Code/lockUnavailable`` when a write without a journal cannot reach the tier, or with code
    ///   ``CacheError/Code/conflict`` when another process has a change of the key in its journal, and cannot write it
    ///   within ``CacheOptions/hardTimeout``.
    public func writeToSource(_ value: Value, for key: Key, options: CacheOptions? = nil) async throws {
        try await self.memory.writeToSource(value, for: key, options: options)
    }

    /// Removes a key from the source, the tier and memory, as configured by ``CacheConfiguration/writing``, and
    /// notifies the other processes.
    ///
    /// - Parameter key: The key.
    /// - Throws: As ``writeToSource(_:for:options:)``.
    public func removeFromSource(_ key: Key) async throws {
        try await self.memory.removeFromSource(key)
    }

    // MARK: - Dead letters

    /// Returns the dead letters of this process.
    ///
    /// - Returns: As ``Cache/deadLetters()``.
    public func deadLetters() -> [DeadLetter<Key, Value>] { self.memory.deadLetters() }

    /// Retries dead letters.
    ///
    /// - Parameter keys: The keys; `nil` for all.
    /// - Returns: As ``Cache/retryDeadLetters(_:)``.
    @discardableResult
    public func retryDeadLetters(_ keys: [Key]? = nil) -> Int { self.memory.retryDeadLetters(keys) }

    /// Returns the keys whose changes in the journal this program cannot read.
    ///
    /// - Returns: As ``Cache/unreadableChanges()``.
    public func unreadableChanges() -> [Key] { self.memory.unreadableChanges() }

    /// Deletes dead letters and unreadable changes.
    ///
    /// - Parameter keys: The keys.
    /// - Returns: The number of deleted changes.
    /// - Throws: As ``Cache/discardDeadLetters(_:)``.
    @discardableResult
    public func discardDeadLetters(_ keys: [Key]) async throws -> Int { try await self.memory.discardDeadLetters(keys) }
}
