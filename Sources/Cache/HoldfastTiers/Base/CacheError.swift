// SPDX-License-Identifier: Apache-2.0

import HoldfastCore
import HoldfastSystem

/// An error of a cache.
///
/// Errors of loaders and writers, and `CancellationError`, reach callers unchanged. Messages name keys only where the
/// caller gave them, and never contain values or credentials. A message that you give to ``init(_:_:underlying:)`` is logged.
public struct CacheError: Error, Sendable {
    /// The kind of an error.
    ///
    /// A code never changes its meaning.
    public struct Code: Sendable, Hashable, CustomStringConvertible {
        /// The code's name.
        public let description: String

        /// A loader asked for its own key, directly or through other loaders.
        public static let recursive = Code(description: "recursive")
        /// A load took longer than its hard timeout, and there was no stale value.
        public static let deadline = Code(description: "deadline")
        /// The lock service is unavailable, and ``CacheOptions/lockOutage`` requires it.
        public static let lockUnavailable = Code(description: "lockUnavailable")
        /// Too many loads are in progress, or too many abandoned loaders still run.
        public static let bulkheadFull = Code(description: "bulkheadFull")
        /// The shared tier or the bus is unavailable.
        public static let tierUnavailable = Code(description: "tierUnavailable")
        /// The shared tier rejected a request; ``CacheError/isTemporary`` tells whether that can pass.
        public static let tierRefused = Code(description: "tierRefused")
        /// A key, value, tag or option is out of range.
        ///
        /// Nothing was done.
        public static let invalidArgument = Code(description: "invalidArgument")
        /// The bytes in a shared tier are not an entry of this library.
        public static let undecodable = Code(description: "undecodable")
        /// The cache service is not running.
        public static let notRunning = Code(description: "notRunning")
        /// Other writers changed the entry during each attempt.
        public static let conflict = Code(description: "conflict")
        /// The queue or the journal of a writer is full.
        public static let writerFull = Code(description: "writerFull")
        /// A journal or another file cannot be used.
        public static let storage = Code(description: "storage")
        /// An operator has named a cache that has no entries in the tier, and that no process reports.
        ///
        /// Nothing was done.
        public static let unknownCache = Code(description: "unknownCache")
    }

    /// The kind of error.
    public let code: Code
    /// The message.
    public let message: String
    /// The cause.
    public let underlying: (any Error)?
    /// Whether the call usually follows the caller's effect, so that its request must not be repeated.
    package var followsEffect = false

    /// Whether the same call can succeed later or in another process, as after a timeout, an overload or an outage.
    ///
    /// A read-only or full server counts as an outage.
    public var isTemporary: Bool {
        switch self.code {
        case .deadline, .conflict, .lockUnavailable, .tierUnavailable, .bulkheadFull, .writerFull, .notRunning: true
        case .tierRefused:
            (self.underlying as? LockError)?.isPassing ?? (self.underlying as? Self)?.isTemporary ?? false
        default: false
        }
    }

    /// The status for an HTTP request that ends with this error: 409 for a conflict, 503 if a retry can help, or 500.
    public var httpStatus: Int {
        if self.code == .conflict { return 409 }
        return self.httpRetryAfter == nil ? 500 : 503
    }

    /// The seconds for the header `Retry-After`, or `nil` if the response must not invite a retry.
    ///
    /// It is `nil` for a failed `set`, removal or invalidation: the request has usually changed the source by then, and
    /// the service completes the removal by itself.
    public var httpRetryAfter: Int? { self.isTemporary && !self.followsEffect ? 1 : nil }

    /// A message for a client, which reveals no names of caches or keys.
    package var messageForClients: String { "a cache failed: \(self.code)" }

    /// Creates an error.
    public init(_ code: Code, _ message: String, underlying: (any Error)? = nil) {
        self.code = code
        self.message = message
        self.underlying = underlying
    }
}

extension CacheError: CustomStringConvertible {
    /// The code and the message.
    public var description: String { "\(self.code): \(self.message)" }
}

extension CacheError: LoggableError {
    package var logText: String { self.description }
}

/// Thrown by a loader when a key has no value.
///
/// The cache remembers it for ``CacheOptions/negativeTimeToLive``.
///
/// Callers get the same error, from the loader and from memory.
public struct NotFound: Error, Sendable, Hashable, CustomStringConvertible {
    /// Creates the error.
    public init() {}

    /// The message.
    public var description: String { "the key has no value" }
}

/// Advice in error messages for programmers, which command-line tools leave out.
package enum CacheAdvice {
    /// Where to find the ACL rules for a user of a server.
    package static let permissions = "RedisCachePermissions shows the least that is needed"
}
