// SPDX-License-Identifier: Apache-2.0

import HoldfastCore

/// How a cache writes to its source.
public struct CacheWriting<Key: Hashable & Sendable, Value: Sendable>: Sendable {
    /// When the source is written.
    enum Mode: Sendable {
        case through
        case behind(WriteBehindOptions, JournalAccess<Key, Value>?)
    }

    let writer: any CacheWriter<Key, Value>
    private(set) var mode: Mode
    let firstVersion: UInt64

    /// Whether a call returns only when the source has its change.
    var waitsForSource: Bool { if case .behind(_, _?) = self.mode { false } else { true } }

    /// Write-through: writes to the source first and then to the cache, while the caller waits.
    ///
    /// - Parameters:
    ///   - writer: Writes to the source, one change at a time.
    ///   - firstVersion: As ``WriteBehindOptions/firstVersion``. Ignored with locks.
    /// - Returns: The setting.
    public static func through(_ writer: some CacheWriter<Key, Value>, firstVersion: UInt64 = 1) -> CacheWriting {
        CacheWriting(writer: writer, mode: .through, firstVersion: firstVersion)
    }

    /// Write-through with a closure as the writer.
    ///
    /// ```swift
    /// $0.writing = .through { change in try await database.upsert(change.key, change.value, ifOlderThan: change.version) }
    /// ```
    ///
    /// - Parameter write: Writes the change of one key to the source, by the rules of ``CacheWriter``.
    /// - Returns: The setting.
    public static func through(_ write: @escaping @Sendable (CacheChange<Key, Value>) async throws -> Void)
        -> CacheWriting
    {
        self.through(ClosureWriter(writeOne: write))
    }

    /// Write-behind without a journal: writes several changes at a time, and each caller waits for its batch.
    ///
    /// A failed change is tried again until ``WriteBehindOptions/attemptTimeout`` after its call, which then throws the
    /// error of the writer; at once, if that is permanent. So there are no dead letters.
    ///
    /// - Parameters:
    ///   - writer: Writes to the source.
    ///   - configure: Changes the default options.
    /// - Returns: The setting.
    public static func behind(
        _ writer: some CacheWriter<Key, Value>,
        configure: (inout WriteBehindOptions) -> Void = { _ in }
    ) -> CacheWriting {
        var options = WriteBehindOptions()
        options.maximumDelay = .milliseconds(2)
        options.longestPause = .seconds(1)
        configure(&options)
        return CacheWriting(writer: writer, mode: .behind(options, nil), firstVersion: options.firstVersion)
    }

    /// Write-behind with a journal: writes to the journal and the cache at once, and to the source soon after.
    ///
    /// Changes that are not written when the process dies are written by its next run.
    ///
    /// - Parameters:
    ///   - writer: Writes to the source.
    ///   - journal: Stores changes until they are written; for this cache only.
    ///   - codec: Encodes values for the journal.
    ///   - configure: Changes the default options.
    /// - Returns: The setting.
    public static func behind(
        _ writer: some CacheWriter<Key, Value>,
        journal: some WriteJournal,
        codec: some CacheCodec<Value>,
        configure: (inout WriteBehindOptions) -> Void = { _ in }
    ) -> CacheWriting where Key: CacheKey {
        var options = WriteBehindOptions()
        configure(&options)
        let journalAccess = JournalAccess<Key, Value>(
            journal: journal,
            codec: codec,
            shape: ValueShape(of: codec).fingerprint,
            text: { $0.cacheKey },
            // A change of a key that is not equal to itself could never be written.
            key: { Key(cacheKey: $0).flatMap { $0 == $0 ? $0 : nil } }
        )
        return CacheWriting(writer: writer, mode: .behind(options, journalAccess), firstVersion: options.firstVersion)
    }

    /// Write-behind with a journal that stores values as JSON.
    ///
    /// - Parameters:
    ///   - writer: Writes to the source.
    ///   - journal: Stores changes until they are written; for this cache only.
    ///   - configure: Changes the default options.
    /// - Returns: The setting.
    public static func behind(
        _ writer: some CacheWriter<Key, Value>,
        journal: some WriteJournal,
        configure: (inout WriteBehindOptions) -> Void = { _ in }
    ) -> CacheWriting where Key: CacheKey, Value: Codable {
        self.behind(writer, journal: journal, codec: JSONCacheCodec<Value>(), configure: configure)
    }

    /// Converts the values in the journal that have another ``CacheConfiguration/schemaVersion``, or were written when
    /// their type had other properties.
    ///
    /// Without a conversion they stay in the journal, and are not written to the source.
    ///
    /// - Parameter convert: Decodes the bytes that the codec made in that version. If it throws, the change stays.
    /// - Returns: The setting.
    public func convertingJournal(
        with convert: @escaping @Sendable (_ bytes: ArraySlice<UInt8>, _ schemaVersion: UInt32) throws -> Value
    ) -> CacheWriting {
        guard case .behind(let options, var access) = self.mode else { return self }
        access?.conversion = convert
        var writing = self
        writing.mode = .behind(options, access)
        return writing
    }

    /// Validates the settings.
    ///
    /// - Throws: ``CacheError`` with code ``CacheError/Code/invalidArgument``.
    func validate() throws(CacheError) {
        guard (1...CacheLimits.highestVersion).contains(self.firstVersion) else {
            throw CacheError(.invalidArgument, "firstVersion must be from 1 to 2^62")
        }
        if case .behind(let options, _) = self.mode { try options.validate() }
    }
}

/// A writer that is given one change at a time.
private struct ClosureWriter<Key: Hashable & Sendable, Value: Sendable>: CacheWriter {
    let writeOne: @Sendable (CacheChange<Key, Value>) async throws -> Void

    func write(_ changes: [CacheChange<Key, Value>]) async throws {
        for change in changes { try await self.writeOne(change) }
    }
}

/// Options of write-behind.
///
/// With a journal, a read of a key whose change is not written yet gets the changed value, even if that has left the memory. Between
/// the start of the service and the opening of the journal, a read can get the value of the source.
///
/// **In a shared cache**, other processes see such a change at once. If the tier drops the entry or is down, their reads
/// outside of a lock can load the old value until the source has the change. The writing process then gives the key a
/// new version in the tier, which displaces older values everywhere and takes two or three round trips for a batch.
/// The journal keeps the change until that has succeeded.
public struct WriteBehindOptions: Sendable {
    /// What a caller gets when the queue is full.
    public enum Overflow: Sendable, Hashable {
        /// The caller waits until there is room.
        case wait
        /// The call fails with ``CacheError/Code/writerFull``, and nothing has changed.
        case fail
    }

    /// The maximum number of changes in one call of the writer.
    ///
    /// 100 by default.
    ///
    /// The changes of a call that failed as a whole are tried again in halves. This isolates a change that the source
    /// rejects.
    public var maximumBatch = 100
    /// How long a change waits for others to write with it.
    ///
    /// 100 ms by default, and 2 ms without a journal.
    ///
    /// Changes of the same key meanwhile are combined into one. A full batch does not wait.
    public var maximumDelay: Duration = .milliseconds(100)
    /// The maximum number of concurrent calls of the writer, never two for one key.
    ///
    /// 1 by default.
    public var concurrentBatches = 1
    /// How long a call of the writer may take.
    ///
    /// 30 s by default.
    ///
    /// After this time it is cancelled. The next call for its keys waits until it has ended.
    public var attemptTimeout: Duration = .seconds(30)
    /// The maximum number of keys with changes in the queue.
    ///
    /// 10,000 by default.
    ///
    /// Further changes of a queued key need no room. Concurrent callers may exceed the limit by one change each.
    public var capacity = 10_000
    /// What a caller gets when the queue is full.
    public var overflow = Overflow.wait
    /// The number of attempts before a change becomes a dead letter; `nil` for no limit.
    ///
    /// 10 by default.
    ///
    /// An attempt counts only if the source has taken another change since the attempt before, or in the same call. So an
    /// outage makes no dead letters. The last attempt writes the change alone, so that it does not fail because of another
    /// one.
    public var maximumAttempts: Int? = 10
    /// The shortest pause after a failure, with jitter.
    ///
    /// 50 ms by default.
    ///
    /// After a call that has written nothing, changes of its kind pause, because the source may be down: new changes, or
    /// retries. The halves of a failed batch pause only after more failures than one refused change explains. A change
    /// that failed alone also has a pause of its own. A full batch of new changes does not pause.
    public var shortestPause: Duration = .milliseconds(50)
    /// The longest pause after a failure.
    ///
    /// 30 s by default, and 1 s without a journal.
    public var longestPause: Duration = .seconds(30)
    /// The maximum number of dead letters.
    ///
    /// 1000 by default.
    ///
    /// When it is reached, changes are retried without end. No change is dropped.
    public var maximumDeadLetters = 1000
    /// The errors that turn a change into a dead letter at once, because another attempt would fail too.
    ///
    /// ``PermanentWriteFailure`` by default. After such an error of a call with several changes, each change is tried
    /// once more alone.
    public var isPermanent: @Sendable (any Error) -> Bool = { $0 is PermanentWriteFailure }
    /// The version from which changes are counted, unless a journal has a higher one.
    ///
    /// With 1, the default, versions are times (``CacheChange/version``). Any other number must be higher than all
    /// versions that the source has stored, at each start. Under a lock, a version is at least the time of its store.
    public var firstVersion: UInt64 = 1

    /// Creates options with default values.
    public init() {}

    /// Validates the settings.
    ///
    /// - Throws: ``CacheError`` with code ``CacheError/Code/invalidArgument``.
    func validate() throws(CacheError) {
        func refuse(_ sentence: String) -> CacheError { CacheError(.invalidArgument, sentence) }
        guard (1...Self.largestBatch).contains(self.maximumBatch) else {
            throw refuse("maximumBatch must be 1 to \(Self.largestBatch)")
        }
        guard self.capacity > 0, self.maximumDeadLetters > 0, self.concurrentBatches > 0 else {
            throw refuse("capacity, maximumDeadLetters and concurrentBatches must be above zero")
        }
        guard self.maximumDelay >= .zero, self.maximumDelay <= Self.longestTime else {
            throw refuse("maximumDelay must be from zero to an hour")
        }
        guard self.attemptTimeout > .zero, self.attemptTimeout <= Self.longestTime else {
            throw refuse("attemptTimeout must be above zero and at most an hour")
        }
        guard self.maximumAttempts ?? 1 > 0 else { throw refuse("maximumAttempts must be above zero, or nil") }
        guard self.shortestPause > .zero, self.shortestPause <= self.longestPause, self.longestPause <= Self.longestTime
        else { throw refuse("pauses must be above zero and at most an hour, and longestPause not below shortestPause") }
    }

    /// The highest `maximumBatch`.
    ///
    /// Larger calls would delay all other changes.
    private static var largestBatch: Int { 10_000 }
    /// The longest time of any setting.
    private static var longestTime: Duration { .seconds(60 * 60) }
}
