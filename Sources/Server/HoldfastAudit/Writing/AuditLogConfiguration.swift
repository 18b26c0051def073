// SPDX-License-Identifier: Apache-2.0

/// Whether entries reach the file of an ``AuditLog``.
public struct AuditLogStatus: Sendable, Hashable {
    /// Why the file cannot be written; `nil` if it can.
    public internal(set) var problem: String?
    /// The number of entries that were dropped since the log was opened.
    public internal(set) var dropped = 0
}

/// The settings of an ``AuditLog``.
public struct AuditLogConfiguration: Sendable {
    /// The kinds of entries to record.
    ///
    /// The default leaves out the use of locks, which is most of what happens.
    public var kinds: Set<AuditKind> = [.access, .change]
    /// The key that signs all entries; without one, somebody who can write the file can make a new chain.
    public var key: AuditKey?
    /// The size in bytes at which a new file begins; at least 64 KiB.
    public var maximumFileSize = 64 << 20
    /// The number of earlier files that are kept; the oldest one is removed.
    public var keptFiles = 20
    /// The time after which the log records its head, also when nothing happens.
    public var headInterval: Duration = .seconds(3600)
    /// The number of entries that can wait for the disk.
    ///
    /// A quarter of them is reserved for changes, so that many operations cannot displace them.
    public var capacity = 10_000
    /// Whether changes are made and values are shown although the file cannot be written.
    ///
    /// ``AuditLog/recordDurably(_:)`` then neither waits nor throws, and a crash or a full queue loses its entries.
    public var allowsUnrecordedChanges = false
    /// Receives each new head, to keep it elsewhere, such as the log of the system.
    ///
    /// It is called on the thread of the log and must return soon.
    public var onHead: @Sendable (AuditHead) -> Void = { _ in }
    /// Is told once when the file cannot be written, and once when it can be written again.
    ///
    /// It is called on the thread of the log and must return soon.
    public var onStatusChange: @Sendable (AuditLogStatus) -> Void = { _ in }

    /// Creates the default settings.
    public init() {}
}
