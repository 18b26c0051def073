// SPDX-License-Identifier: Apache-2.0

/// Stores changes until they are written to the source, so that they survive the end of the process.
///
/// A journal belongs to one cache of one process.
public protocol WriteJournal: Sendable {
    /// Opens the journal and reads the changes of earlier runs.
    ///
    /// The first call.
    ///
    /// - Returns: The changes that are not settled.
    /// - Throws: ``CacheError`` with code ``CacheError/Code/storage`` when another process uses the journal or it
    ///   cannot be read. The journal has not changed then.
    func open() async throws -> JournalContents

    /// Appends records.
    ///
    /// A change replaces the earlier one of its key. That includes one with the same version, which is the same change
    /// in another form, for example encrypted with a new key.
    ///
    /// - Parameter records: The records. All or none of them are stored, unless the process dies meanwhile.
    /// - Throws: ``CacheError`` with code ``CacheError/Code/storage``; none of the records counts then.
    func append(_ records: [JournalRecord]) async throws

    /// Closes the journal and keeps its contents.
    func close() async

    /// Reports problems that do not make a call fail, but let the journal grow.
    ///
    /// - Parameter listener: Called on any thread; must return soon.
    func watch(_ listener: @escaping @Sendable (CacheError) -> Void)
}

extension WriteJournal {
    /// Reports nothing.
    public func watch(_ listener: @escaping @Sendable (CacheError) -> Void) {}
}

/// A record of a journal.
public struct JournalRecord: Sendable, Hashable {
    /// The kind of a record.
    public enum Kind: UInt8, Sendable, Hashable, CaseIterable {
        /// The key gets a value.
        case set = 1
        /// The key is removed.
        case remove
        /// The change with this version is written, or was replaced by a later one.
        case settled
        /// The change with this version is a dead letter.
        case parked
    }

    /// The kind.
    public let kind: Kind
    /// The version of the change; no other change in the journal has it.
    public let version: UInt64
    /// The key as a string; empty unless the record is a change.
    public let key: String
    /// The bytes of the value; empty unless the key gets one.
    public let payload: [UInt8]

    /// Creates a record.
    public init(_ kind: Kind, version: UInt64, key: String = "", payload: [UInt8] = []) {
        self.kind = kind
        self.version = version
        self.key = key
        self.payload = payload
    }
}

/// The contents of a journal when it is opened.
public struct JournalContents: Sendable, Hashable {
    /// The last change of each key that is not settled, by version.
    public var changes: [JournalRecord]
    /// The versions of the changes that are dead letters.
    public var parked: Set<UInt64>
    /// The highest version that the journal ever had; 0 for none.
    public var highestVersion: UInt64
    /// The length of an incomplete record that was cut off, in bytes.
    public var tornBytes: Int

    /// Creates contents.
    public init(
        changes: [JournalRecord] = [],
        parked: Set<UInt64> = [],
        highestVersion: UInt64 = 0,
        tornBytes: Int = 0
    ) {
        self.changes = changes
        self.parked = parked
        self.highestVersion = highestVersion
        self.tornBytes = tornBytes
    }
}
