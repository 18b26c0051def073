// SPDX-License-Identifier: Apache-2.0

/// Writes changes of a cache to its source, such as a database.
///
/// ```swift
/// struct ProductWriter: CacheWriter {
///     func write(_ changes: [CacheChange<Int, Product>]) async throws {
///         try await database.transaction { rows in
///             for change in changes {
///                 switch change.action {
///                 case .set(let product): try await rows.upsert(change.key, product, ifOlderThan: change.version)
///                 case .remove: try await rows.upsert(change.key, nil, ifOlderThan: change.version)
///                 }
///             }
///         }
///     }
/// }
/// ```
///
/// Writes must be idempotent: a change is written again when its response was lost, or when a journal still contains
/// it. A source that stores the version of each key and ignores older ones also rejects late copies. It has to keep
/// the version of a removed key too.
public protocol CacheWriter<Key, Value>: Sendable {
    /// The type of keys.
    associatedtype Key: Hashable & Sendable
    /// The type of values.
    associatedtype Value: Sendable

    /// Writes changes of different keys.
    ///
    /// Calls for one key never overlap in this process. Return soon after cancellation: calls that take too long are
    /// cancelled, and the cache waits for their end, also when the service ends.
    ///
    /// - Parameter changes: One or more changes of different keys, in no particular order.
    /// - Throws: ``PartialWriteFailure`` when some changes were not written and all others were. With any other error,
    ///   none counts as written. ``PermanentWriteFailure`` prevents further attempts.
    func write(_ changes: [CacheChange<Key, Value>]) async throws
}

/// The new state of a key.
public enum CacheAction<Value: Sendable>: Sendable {
    /// The key has this value.
    case set(Value)
    /// The key is removed.
    case remove
}

extension CacheAction: Equatable where Value: Equatable {}

/// A change of one key for the source.
public struct CacheChange<Key: Hashable & Sendable, Value: Sendable>: Sendable {
    /// The key.
    public let key: Key
    /// The new state of the key.
    public let action: CacheAction<Value>
    /// The version, which grows with each change of a key.
    ///
    /// It is the time of the lock store in microseconds since 1970, so it also grows over restarts and from one process
    /// to the next, whatever their own clocks say. Store it in 64 bits. In a shared cache it is taken under the lock
    /// `cache-write/NAME/KEY`. A process that has never reached a lock store uses the clock of its host, or counts up from
    /// a ``WriteBehindOptions/firstVersion`` above 1. A custom store that tells no time gives write-through its tokens.
    public let version: UInt64
    /// The number of this attempt, from 1.
    public let attempt: Int

    /// The new value; `nil` for a removal.
    public var value: Value? { if case .set(let value) = self.action { value } else { nil } }

    /// Creates a change.
    public init(key: Key, action: CacheAction<Value>, version: UInt64, attempt: Int = 1) {
        self.key = key
        self.action = action
        self.version = version
        self.attempt = attempt
    }
}

extension CacheChange: Equatable where Value: Equatable {}

/// The error of a writer that has written some of the changes.
public struct PartialWriteFailure<Key: Hashable & Sendable>: Error, CustomStringConvertible {
    /// The keys that were not written, with their errors.
    public let failures: [Key: any Error]

    /// Creates the error.
    ///
    /// - Parameter failures: The keys that were not written, with their errors; at least one key of the call.
    public init(_ failures: [Key: any Error]) { self.failures = failures }

    /// The message.
    public var description: String { "\(self.failures.count) changes could not be written" }
}

/// The error of a writer, for a call or for one key, when another attempt would fail too.
public struct PermanentWriteFailure: Error, CustomStringConvertible {
    /// The message.
    public let message: String
    /// The cause.
    public let underlying: (any Error)?

    /// Creates the error.
    public init(_ message: String, underlying: (any Error)? = nil) {
        self.message = message
        self.underlying = underlying
    }

    /// The message.
    public var description: String { self.message }
}

/// A change that could not be written, and is not tried again until ``Cache/retryDeadLetters(_:)``.
public struct DeadLetter<Key: Hashable & Sendable, Value: Sendable>: Sendable {
    /// The change, as of its last attempt.
    public let change: CacheChange<Key, Value>
    /// The error of the last attempt; `nil` when that was in an earlier run of the program.
    public let error: (any Error)?
}
