// SPDX-License-Identifier: Apache-2.0

/// An error of a lock operation.
///
/// Loss, timeout and deadlock have different codes. Cancellation is always reported as Swift's `CancellationError` and
/// is never wrapped. Messages name the resources, owners and limits involved, and say what to do. They never contain
/// passwords or the secret part of a grant.
public struct LockError: Error, Sendable {
    /// The kind of an error.
    ///
    /// Later versions can add codes, so keep a default case.
    public struct Code: Sendable, Hashable, CustomStringConvertible {
        /// The name of the code, as shown in messages and metrics.
        public let description: String

        /// The lock was not granted within the wait limit.
        ///
        /// No lock is held, and the request has left the queue.
        public static let timeout = Code(description: "timeout")
        /// The lock was held but is lost, because its deadline passed or the store reported it as lost.
        public static let lost = Code(description: "lost")
        /// The request was part of a deadlock, or would have waited for its own owner.
        ///
        /// No lock is held, and the request has left the queue.
        public static let deadlock = Code(description: "deadlock")
        /// The lock cannot be upgraded: it is not held as `update`, or another task is already changing its mode.
        ///
        /// The lock is still held.
        public static let upgradeConflict = Code(description: "upgradeConflict")
        /// The name violates a rule of ``Resource``.
        ///
        /// Nothing was sent.
        public static let invalidResource = Code(description: "invalidResource")
        /// A setting or an argument is out of range.
        ///
        /// Nothing was sent.
        public static let invalidArgument = Code(description: "invalidArgument")
        /// The store does not support this feature, as stated in its ``StoreCapabilities``.
        ///
        /// Nothing was sent.
        public static let unsupported = Code(description: "unsupported")
        /// The store did not answer, or not in time.
        ///
        /// It is unknown whether the call took effect, unless the documentation of the call states otherwise.
        public static let storeUnavailable = Code(description: "storeUnavailable")
        /// The store refused the call, for example because of missing permissions, a wrong password or full memory.
        ///
        /// ``LockError/isTemporary`` tells whether repeating the call can help.
        public static let storeRefused = Code(description: "storeRefused")
        /// The data in the store cannot be read: a corrupt file, another schema version, or data of another program.
        public static let storeCorrupted = Code(description: "storeCorrupted")
        /// The service's `run()` has not started or has ended.
        ///
        /// Nothing was sent.
        public static let notRunning = Code(description: "notRunning")
        /// A limit of the service was reached, such as the number of waiters.
        ///
        /// No lock is held.
        public static let limitReached = Code(description: "limitReached")
        /// A fenced store rejected a write or a fenced read, because it has already accepted a newer token.
        ///
        /// The stored value is unchanged.
        public static let fenced = Code(description: "fenced")
    }

    /// The kind of the error.
    public let code: Code
    /// A human-readable description of one sentence, without secrets.
    public let message: String
    /// The holders that blocked the request, as far as known.
    ///
    /// Empty for most codes.
    public let blockers: [Holder]
    /// The cycle of waiting requests, when the code is ``Code/deadlock``.
    public let deadlock: Deadlock?
    /// The error of the underlying library, if any.
    public let underlying: (any Error)?
    /// Whether the work that has failed may have had its effect.
    package var followsEffect = false
    /// Whether a detached lock has ended, which no further attempt brings back.
    private var isFinal = false
    /// Whether the store is down, or refuses all its clients for a time, as a read-only or a full one does.
    ///
    /// Each store decides this where it converts its replies. Other errors last until somebody changes something.
    package private(set) var isPassing: Bool

    /// Whether the store refuses this client, for example because of its password or its rights.
    package var isLastingRefusal: Bool { self.code == .storeRefused && !self.isPassing }

    /// Returns whether work in the background waits for the end of this error: only its start can be refused.
    package func isWaitedOut(afterSuccess hasSucceeded: Bool) -> Bool {
        self.isPassing || hasSucceeded && (self.code == .storeRefused || self.code == .storeCorrupted)
    }

    /// Whether the same call can succeed later or in another process, as after a timeout, a lost lock or an outage.
    ///
    /// A read-only or full store counts as an outage. The end of a reservation or of a detached lock is not temporary.
    public var isTemporary: Bool {
        guard !self.isFinal else { return false }
        return self.isPassing || [.timeout, .lost, .fenced, .deadlock, .notRunning].contains(self.code)
    }

    /// The status for an HTTP request that ends with this error: 409 for a conflict, 503 if it is temporary, or 500.
    ///
    /// It is 410 for a reservation or a detached lock that has ended.
    public var httpStatus: Int {
        if self.isFinal { return 410 }
        if [.deadlock, .upgradeConflict, .fenced].contains(self.code) { return 409 }
        return self.isTemporary ? 503 : 500
    }

    /// The seconds for the header `Retry-After`, or `nil` if the response must not invite a retry.
    ///
    /// It is `nil` for a lost lock, because the work may have taken effect.
    public var httpRetryAfter: Int? { self.isTemporary && self.code != .lost && !self.followsEffect ? 1 : nil }

    /// A message for a client, which reveals no names of locks or holders.
    package var messageForClients: String { "a lock failed: \(self.code)" }

    /// Creates an error.
    ///
    /// - Parameters:
    ///   - code: The kind of the error.
    ///   - message: A human-readable description of one sentence, without secrets and without a final full stop.
    ///   - blockers: The holders that blocked the request.
    ///   - deadlock: The cycle of waiting requests.
    ///   - underlying: The error of the underlying library.
    public init(
        _ code: Code,
        _ message: String,
        blockers: [Holder] = [],
        deadlock: Deadlock? = nil,
        underlying: (any Error)? = nil
    ) {
        self.code = code
        self.message = message
        self.blockers = blockers
        self.deadlock = deadlock
        self.underlying = underlying
        self.isPassing = code == .storeUnavailable || code == .limitReached
    }

    /// Creates the error for a detached lock that is no longer held.
    package init(endOf resource: Resource) {
        self.init(.lost, "the grant of \(resource) is not held any more")
        self.isFinal = true
    }

    /// Returns the error as one that ``isPassing``, if a condition holds.
    package func passing(if condition: Bool) -> LockError {
        var error = self
        error.isPassing = self.isPassing || condition
        return error
    }
}

extension LockError: CustomStringConvertible {
    /// The code and the message.
    public var description: String { "\(self.code): \(self.message)" }
}
