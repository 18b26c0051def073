// SPDX-License-Identifier: Apache-2.0

/// A store that keeps one record for each schedule, apart from its locks.
package protocol JobStore: LockStore {
    /// Whether a server that has missed a write can bring an older record back when the newer one has expired.
    var needsTombstones: Bool { get }

    /// Reads the clock of the store, as the time since 1970; `nil` if it has none that can be read.
    func timeOfDay() async throws -> Duration?

    /// Reads the records of some schedules.
    ///
    /// - Returns: Those that exist.
    /// - Throws: ``LockError``; with code ``LockError/Code/unsupported`` if this store cannot keep records after all.
    func jobs(named names: [Resource]) async throws -> [Resource: StoredJob]

    /// Writes the record of a schedule if a grant holds the lock of the same name, checked in the same step.
    ///
    /// A record with a higher ``StoredJob/version`` stays, so a late copy of the call undoes nothing.
    ///
    /// - Parameters:
    ///   - job: The record.
    ///   - grant: An exclusive grant.
    ///   - retention: After how long the record expires.
    /// - Returns: Whether the grant holds the lock.
    /// - Throws: As ``jobs(named:)``. The record may then be written.
    func write(_ job: StoredJob, under grant: GrantKey, keptFor retention: Duration) async throws -> Bool

    /// Lists the records of all schedules.
    ///
    /// - Throws: As ``jobs(named:)``.
    func jobs() async throws -> [Resource: StoredJob]
}

extension JobStore {
    /// Most stores have one copy that counts.
    package var needsTombstones: Bool { false }

    /// A store on this machine has no clock of its own.
    package func timeOfDay() async throws -> Duration? { nil }

    /// Reads the record of one schedule.
    package func job(named name: Resource) async throws -> StoredJob? { try await self.jobs(named: [name])[name] }
}

extension LockStore {
    /// Returns the store as one that keeps records of schedules.
    ///
    /// - Throws: ``LockError`` with code ``LockError/Code/unsupported``.
    package func keepingJobs() throws(LockError) -> any JobStore {
        guard let store = self as? any JobStore else {
            throw LockError(.unsupported, "the \(self.capabilities.name) store keeps no records of schedules")
        }
        return store
    }
}

/// The record of a schedule as a store sees it: one line of text that begins with its version.
package struct StoredJob: Sendable, Hashable {
    /// The number of digits in a version: 12 of the revision, and 20 of the writer's fencing token.
    package static let versionLength = 32
    private static let revisionLength = 12

    /// The whole line.
    package let text: String

    /// Reads a stored line; `nil` if it does not begin with a version.
    package init?(text: String) {
        let digits = text.utf8.prefix(Self.versionLength).count { (0x30...0x39).contains($0) }
        guard digits == Self.versionLength else { return nil }
        self.text = text
    }

    /// Creates the record that follows another one by some revisions.
    ///
    /// The token decides between two records of one revision, which servers of a majority can have.
    package init(_ content: String, after previous: StoredJob?, token: FencingToken, steps: UInt64 = 1) {
        func digits(_ number: UInt64, count: Int) -> String {
            String((String(repeating: "0", count: count) + String(number)).suffix(count))
        }
        let revision = previous.flatMap { UInt64($0.version.prefix(Self.revisionLength)) } ?? 0
        self.text =
            digits(revision + steps, count: Self.revisionLength)
            + digits(token.rawValue, count: Self.versionLength - Self.revisionLength) + "\t" + content
    }

    /// The version, which compares as text.
    package var version: String { String(decoding: self.text.utf8.prefix(Self.versionLength), as: UTF8.self) }

    /// What follows the version.
    package var content: String { String(decoding: self.text.utf8.dropFirst(Self.versionLength + 1), as: UTF8.self) }

    /// Whether this is what remains of a record that was removed.
    package var isRemoved: Bool { self.text.utf8.count <= Self.versionLength + 1 }

    /// Returns whether a write of this record replaces another one.
    package func replaces(_ other: StoredJob?) -> Bool { other.map { $0.version <= self.version } ?? true }
}

/// The rules of ``JobStore``, as a pure value.
package struct JobTable: Sendable {
    private var records: [Resource: (job: StoredJob, end: Timestamp)] = [:]

    /// Returns the record of a schedule.
    package func job(named name: Resource, at now: Timestamp) -> StoredJob? {
        self.records[name].flatMap { $0.end > now ? $0.job : nil }
    }

    /// Returns the records of some schedules.
    package func jobs(named names: [Resource], at now: Timestamp) -> [Resource: StoredJob] {
        names.reduce(into: [:]) { $0[$1] = self.job(named: $1, at: now) }
    }

    /// Returns all records.
    package func all(at now: Timestamp) -> [Resource: StoredJob] {
        self.records.compactMapValues { $0.end > now ? $0.job : nil }
    }

    mutating func write(_ job: StoredJob, named name: Resource, keptFor retention: Duration, at now: Timestamp) {
        if job.replaces(self.job(named: name, at: now)) { self.records[name] = (job, now.advanced(by: retention)) }
    }

    mutating func expire(at now: Timestamp) { self.records = self.records.filter { $0.value.end > now } }
}
