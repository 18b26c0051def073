// SPDX-License-Identifier: Apache-2.0

import HoldfastCore
import HoldfastSQLiteClient
import HoldfastTiers
import Synchronization

/// The database of a cache directory, as one queue of transactions.
///
/// A short transaction runs on the thread of its caller; see `CommandQueue`.
final class CacheDatabase: Sendable {
    private let connection: CacheConnection
    private let queue: CommandQueue<CacheConnection.Job>
    /// The large values.
    let files: ValueFiles

    /// How long a transaction waits for those of other processes.
    static let busyLimit: Duration = .seconds(2)

    /// The file; `nil` if the path is relative and the working directory was deleted.
    var path: String? { self.connection.path.file }

    /// The size of entries for which the file system has room beside the indexes and the log, once the file is open.
    var capacity: Int { Int(clamping: self.connection.volumeSize.load(ordering: .relaxed) / 3 * 2) }

    /// Creates a database without opening the file.
    ///
    /// - Parameters:
    ///   - directory: The cache directory.
    ///   - time: The clock.
    ///   - host: The system.
    init(directory: String, time: FileCacheTime, host: HostSystem) {
        let connection = CacheConnection(directory: directory, time: time, host: host)
        self.connection = connection
        self.files = ValueFiles(directory: directory)
        self.queue = CommandQueue(spins: false) { connection.run($0, on: $1) }
    }

    /// Performs a transaction that only reads, and does not wait for others; see ``change(isShort:_:)``.
    func read<Result: Sendable>(
        _ work: @escaping @Sendable (CacheTransaction) throws -> Result
    ) async throws -> Result {
        try await self.perform(isReading: true, isShort: true, work)
    }

    /// Performs a transaction; cancelling the caller does not stop it.
    ///
    /// - Parameters:
    ///   - isShort: Whether it takes so little time that it can run on this thread.
    ///   - work: The transaction. It can be called again after a rollback.
    /// - Returns: The result of the transaction.
    /// - Throws: `CacheError`.
    func change<Result: Sendable>(
        isShort: Bool = true,
        _ work: @escaping @Sendable (CacheTransaction) throws -> Result
    ) async throws -> Result {
        try await self.perform(isReading: false, isShort: isShort, work)
    }

    /// Performs a transaction later.
    ///
    /// - Parameters:
    ///   - work: The transaction.
    ///   - completion: Called with its result, or `nil` after an error.
    func submit<Result: Sendable>(
        _ work: @escaping @Sendable (CacheTransaction) throws -> Result,
        completion: @escaping @Sendable (Result?) -> Void
    ) {
        let job = CacheConnection.Job(
            isReading: false,
            work: { transaction in
                let result = try work(transaction)
                return { completion(result) }
            },
            fail: { _ in completion(nil) }
        )
        self.queue.submit(job)
    }

    /// Deletes the database and the large values, so that all processes begin with an empty cache.
    func discard() async {
        guard let path = self.path else { return }
        await self.files.removeAll {
            let files = DatabaseFiles(path: path)
            try? files.withLock(until: BusyTimeout(limit: Self.busyLimit)) { files.discard() }
        }
    }

    @concurrent
    private func perform<Result: Sendable>(
        isReading: Bool,
        isShort: Bool,
        _ work: @escaping @Sendable (CacheTransaction) throws -> Result
    ) async throws -> Result {
        try await withCheckedThrowingContinuation { continuation in
            let job = CacheConnection.Job(
                isReading: isReading,
                work: { transaction in
                    let result = try work(transaction)
                    return { continuation.resume(returning: result) }
                },
                fail: { continuation.resume(throwing: $0) }
            )
            self.queue.submit(job, isShort: isShort)
        }
    }
}

/// A connection to the file, which is used by one queue only.
private final class CacheConnection: Sendable {
    struct Job: Sendable {
        /// Whether the transaction only reads.
        let isReading: Bool
        /// Performs the transaction, and returns a function to call after the commit.
        let work: @Sendable (CacheTransaction) throws -> @Sendable () -> Void
        let fail: @Sendable (CacheError) -> Void
    }

    private struct Open {
        /// Before the database, so that it ends before the connection closes and deletes the log.
        let files: DatabaseFiles.InUse
        let database: SQLiteDatabase
        let clock: BootClock
        /// When the files were last compared with those at their paths.
        var checked: Timestamp
    }

    /// The interval at which reads check that no file was deleted or replaced; changes always do.
    private static let checkInterval: Duration = .milliseconds(5)
    /// A lock that is held while the file is created.
    ///
    /// Creating a file includes closing it once, which drops all of SQLite's locks that this process has on the file.
    private static let preparing = Mutex(())

    let path: StorePath
    let volumeSize = Atomic(Int64.max)
    private let time: FileCacheTime
    private let host: HostSystem
    private let busyTimeout = BusyTimeout(limit: CacheDatabase.busyLimit)
    private let open = Mutex<Open?>(nil)

    init(directory: String, time: FileCacheTime, host: HostSystem) {
        self.path = StorePath(directory + "/cache.db")
        self.time = time
        self.host = host
    }

    /// Runs transactions; see `CommandQueue`.
    func run(_ jobs: [Job], on thread: CommandQueue<Job>.Thread) -> Bool {
        if thread == .caller {
            // Opening the file can wait for the disk.
            guard let job = jobs.first, let open = self.current(for: job) else { return false }
            return open.database.runWithoutSleep { try self.complete(job, on: open) }
        }
        for job in jobs {
            do {
                try self.complete(job, on: try self.current(for: job) ?? self.reopened())
            } catch {
                let failure = FileCacheFailure.error(error, path: self.path.file ?? "")
                // The next transaction can then use the log from its start.
                if failure.isDiskFull {
                    _ = try? self.open.withLock { $0?.database }?.run("PRAGMA wal_checkpoint(RESTART)")
                }
                job.fail(failure)
            }
        }
        return true
    }

    private func complete(_ job: Job, on open: Open) throws {
        let database = open.database
        try database.run(job.isReading ? "BEGIN" : "BEGIN IMMEDIATE")
        let completion: @Sendable () -> Void
        do {
            let now = self.time.now(open.clock).nanoseconds
            completion = try job.work(
                CacheTransaction(database: database, now: now, file: open.files.identities.database)
            )
            try database.run("COMMIT")
        } catch {
            if database.isInsideTransaction { _ = try? database.run("ROLLBACK") }
            if database.isInsideTransaction { self.open.withLock { $0 = nil } }
            throw error
        }
        completion()
    }

    /// Returns the open database; `nil` if there is none, or if one of its files was deleted or replaced.
    private func current(for job: Job) -> Open? {
        guard let open = self.open.withLock({ $0 }), let path = self.path.file else { return nil }
        let now = open.clock.now
        if job.isReading, open.checked.duration(to: now) < Self.checkInterval { return open }
        guard DatabaseFiles(path: path).identities == open.files.identities else { return nil }
        self.open.withLock { $0?.checked = now }
        return open
    }

    /// Opens the database at the path.
    ///
    /// The one before stays open until then, so that the new file cannot get its identity.
    private func reopened() throws -> Open {
        try self.host.sqlite.checkSupported()
        let files = DatabaseFiles(path: try self.path.file ?? self.path.prepared())
        self.open.withLock { $0?.database }?.keepLogApart()
        return try files.withLock(until: self.busyTimeout) {
            files.discardIfIncomplete()
            let path = try Self.preparing.withLock { _ in try self.path.prepared() }
            let (clock, volumeSize) = (try BootClock(of: self.host), files.volumeSize)
            self.volumeSize.store(volumeSize, ordering: .relaxed)
            let database = try CacheSchema.open(
                path,
                origin: files.origin,
                clock: clock,
                busyTimeout: self.busyTimeout,
                room: volumeSize
            )
            let open = Open(files: .init(files.identities), database: database, clock: clock, checked: clock.now)
            self.open.withLock { $0 = open }
            return open
        }
    }
}

/// The time since boot, which a test can advance.
package final class FileCacheTime: Sendable {
    private let ahead = Atomic<Int64>(0)

    /// Creates a clock that agrees with the machine's.
    package init() {}

    /// Advances the clock.
    package func advance(by duration: Duration) { self.ahead.add(duration.nanoseconds, ordering: .relaxed) }

    func now(_ clock: BootClock) -> Timestamp {
        Timestamp(nanoseconds: clock.now.nanoseconds + self.ahead.load(ordering: .relaxed))
    }
}
