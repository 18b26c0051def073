// SPDX-License-Identifier: Apache-2.0

import HoldfastCache
import HoldfastCore
import HoldfastSQLiteLocks
import Synchronization

/// The database of a cache directory, as one queue of transactions.
///
/// A short transaction runs on the thread of its caller; see `CommandQueue`.
final class CacheDatabase: Sendable {
    private let connection: CacheConnection
    private let queue: CommandQueue<CacheConnection.Job>

    /// How long a transaction waits for those of other processes.
    static let busyLimit: Duration = .seconds(2)

    /// The file; `nil` if the path is relative and the working directory was deleted.
    var path: String? { self.connection.path.file }

    /// Creates a database without opening the file.
    ///
    /// - Parameters:
    ///   - directory: The cache directory.
    ///   - time: The clock.
    init(directory: String, time: FileCacheTime) {
        let connection = CacheConnection(directory: directory, time: time)
        self.connection = connection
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
        let database: SQLiteDatabase
        let clock: BootClock
        let file: FileIdentity?
        /// When the file was last compared with the one at its path.
        var checked: Timestamp
    }

    /// The interval at which the connection checks that the file was not deleted or replaced.
    private static let checkInterval: Duration = .milliseconds(5)
    /// A lock that is held while the file is created.
    ///
    /// Creating a file includes closing it once, which drops all of SQLite's locks that this process has on the file.
    private static let preparing = Mutex(())

    let path: StorePath
    private let time: FileCacheTime
    private let busyTimeout = BusyTimeout(limit: CacheDatabase.busyLimit)
    private let open = Mutex<Open?>(nil)

    init(directory: String, time: FileCacheTime) {
        self.path = StorePath(directory + "/cache.db")
        self.time = time
    }

    /// Runs transactions; see `CommandQueue`.
    func run(_ jobs: [Job], on thread: CommandQueue<Job>.Thread) -> Bool {
        if thread == .caller {
            // Opening the file can wait for the disk.
            guard let database = self.open.withLock({ $0?.database }), let job = jobs.first else { return false }
            return database.runWithoutSleep { try self.complete(job) }
        }
        for job in jobs {
            do { try self.complete(job) } catch { job.fail(FileCacheFailure.error(error, path: self.path.file ?? "")) }
        }
        return true
    }

    private func complete(_ job: Job) throws {
        let open = try self.opened()
        let database = open.database
        try database.run(job.isReading ? "BEGIN" : "BEGIN IMMEDIATE")
        let completion: @Sendable () -> Void
        do {
            completion = try job.work(CacheTransaction(database: database, now: self.time.now(open.clock).nanoseconds))
            try database.run("COMMIT")
        } catch {
            if database.isInsideTransaction { _ = try? database.run("ROLLBACK") }
            if database.isInsideTransaction { self.open.withLock { $0 = nil } }
            throw error
        }
        completion()
    }

    /// Returns the open file, and opens it first if it is not open or was replaced.
    private func opened() throws -> Open {
        if let open = self.open.withLock({ $0 }) {
            let now = open.clock.now
            if open.checked.duration(to: now) < Self.checkInterval { return open }
            if self.path.file.flatMap(StorePath.identity(of:)) == open.file {
                self.open.withLock { $0?.checked = now }
                return open
            }
            open.database.keepLogApart()
            self.open.withLock { $0 = nil }
        }
        let path = try Self.preparing.withLock { _ in try self.path.prepared() }
        let clock = try BootClock()
        let file = StorePath.identity(of: path)
        let database = try CacheSchema.open(path, clock: clock, busyTimeout: self.busyTimeout)
        let open = Open(database: database, clock: clock, file: file, checked: clock.now)
        self.open.withLock { $0 = open }
        return open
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
