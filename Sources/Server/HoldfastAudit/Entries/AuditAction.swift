// SPDX-License-Identifier: Apache-2.0

/// What an entry is about, by which operators select the entries that are recorded.
public enum AuditKind: String, Sendable, Hashable, CaseIterable {
    /// The use of locks: acquire, release and convert.
    case operation
    /// Log-ins that succeeded or were refused, and cached values that were shown.
    case access
    /// Changes that affect others: revoke, forced release, changes of jobs, caches, tokens, and configuration.
    case change
    /// Entries about the log itself, which are always recorded.
    case log
}

/// An action that an entry records.
///
/// ```swift
/// let warm = AuditAction("cache.warm", kind: .change)
/// ```
public struct AuditAction: Sendable, Hashable {
    /// The name, such as `lock.revoke`.
    public let name: String
    /// What the action is about.
    public let kind: AuditKind

    /// Creates an action.
    ///
    /// - Parameters:
    ///   - name: A subject and a verb, such as `lock.revoke`.
    ///   - kind: What the action is about.
    public init(_ name: String, kind: AuditKind) {
        self.name = name
        self.kind = kind
    }
}

extension AuditAction {
    /// A lock was requested.
    public static let acquire = AuditAction("lock.acquire", kind: .operation)
    /// A lock was released by its holder.
    public static let release = AuditAction("lock.release", kind: .operation)
    /// The mode of a held lock was changed.
    public static let convert = AuditAction("lock.convert", kind: .operation)

    /// A client proved who it is.
    public static let accessGranted = AuditAction("access.granted", kind: .access)
    /// A client was refused.
    public static let accessDenied = AuditAction("access.denied", kind: .access)
    /// A cached value was shown to somebody.
    public static let cacheRead = AuditAction("cache.read", kind: .access)

    /// A change is about to be made; the detail `action` says which.
    package static let begin = AuditAction("change.begin", kind: .change)
    /// The holders of a lock were asked to release it.
    public static let revoke = AuditAction("lock.revoke", kind: .change)
    /// A lock was taken away from its holders.
    public static let forceRelease = AuditAction("lock.force-release", kind: .change)
    /// A run of a job was requested.
    public static let jobRun = AuditAction("job.run", kind: .change)
    /// Another run for the time at which a job has failed was requested.
    public static let jobRetry = AuditAction("job.retry", kind: .change)
    /// A job was paused.
    public static let jobPause = AuditAction("job.pause", kind: .change)
    /// A job was resumed.
    public static let jobResume = AuditAction("job.resume", kind: .change)
    /// The run of a job, or its retries, were cancelled.
    public static let jobCancel = AuditAction("job.cancel", kind: .change)
    /// Open times of a job were closed without a run.
    public static let jobDismiss = AuditAction("job.dismiss", kind: .change)
    /// The record of a job was removed.
    public static let jobForget = AuditAction("job.forget", kind: .change)
    /// Values of a cache were invalidated.
    public static let invalidate = AuditAction("cache.invalidate", kind: .change)
    /// An operator wrote a value into a cache.
    public static let cacheSet = AuditAction("cache.set", kind: .change)
    /// An operator removed a key from a cache.
    public static let cacheRemove = AuditAction("cache.remove", kind: .change)
    /// A client with a token was added.
    public static let tokenCreate = AuditAction("token.create", kind: .change)
    /// A client was removed with its tokens.
    public static let tokenRevoke = AuditAction("token.revoke", kind: .change)
    /// The configuration of the server was changed.
    public static let configure = AuditAction("server.configure", kind: .change)
}

/// The actions of the log itself.
extension AuditAction {
    /// A process began to write the log.
    static let opened = AuditAction("log.opened", kind: .log)
    /// A new file began.
    static let continued = AuditAction("log.continued", kind: .log)
    /// An interval has passed.
    static let head = AuditAction("log.head", kind: .log)
    /// Entries could not be recorded.
    static let dropped = AuditAction("log.dropped", kind: .log)
    /// The line before this entry is incomplete, or was incomplete and has been removed.
    static let repaired = AuditAction("log.repaired", kind: .log)
    /// The process ended in an orderly way.
    static let closed = AuditAction("log.closed", kind: .log)
}
