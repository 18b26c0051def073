// SPDX-License-Identifier: Apache-2.0

import HoldfastCore
import HoldfastSQLiteClient
import HoldfastSystem
import Synchronization

/// The connection to the database file, with the state that belongs to it.
///
/// Except for its constant properties, it is used by the store's command queue only.
final class Connection: Sendable {
    /// A command, which shares its transaction with other commands.
    struct Job: Sendable {
        /// Performs the command, and returns a function to call after the commit.
        ///
        /// It can be called again after a rollback.
        var work: @Sendable (LockTransaction) throws -> @Sendable () -> Void
        /// Receives the error if the command fails.
        var fail: @Sendable (LockError) -> Void
        /// Whether the commit has to be on the disk before the command returns.
        var isDurable = false
    }

    /// An item of the command queue.
    enum Command: Sendable {
        /// A command that runs in a transaction.
        case job(Job)
        /// A check of whether the processes ahead of waiting requests are alive, and a function to call after it.
        case checkProcesses(@Sendable () -> Void)
        /// A part of a task that runs on the store's executor.
        case task(@Sendable () -> Void)
    }

    private struct Open {
        var database: SQLiteDatabase
        var file: FileIdentity?
        var clock: BootClock
        var path: String
        var boot: BootGuard
        /// The identities of the write-ahead log and its index, which must not change, and the time of the last check.
        var companions: [FileIdentity?]
        var checked: Timestamp
        /// Whether no command has run since the file was opened.
        var isFresh = true
        /// The first token for which the log has to be copied, so that a power failure cannot undo too many.
        var flushLimit: Int64 = 0
    }

    /// The interval at which the connection checks that the write-ahead log was not replaced.
    private static let companionInterval: Duration = .milliseconds(5)
    /// A lock that is held while the file is created.
    ///
    /// Creating a file includes closing it once, which drops all of SQLite's locks that this process has on the file.
    private static let preparing = Mutex(())

    private struct State {
        var open: Open?
        var socket: SignalSocket?
        var watched = WatchedProcesses()
    }

    /// The default limit for how long one transaction waits for other processes.
    static let busyLimit: Duration = .seconds(5)

    let path: LockFilePath
    let host: HostSystem
    /// The name to which other store objects send their signals for this one.
    let channel: String
    /// The name of this connection's socket, which is ``channel`` for the connection that receives signals.
    private let socketName: String
    private let hub: SignalHub
    private let process = ProcessKey.current
    private let busyTimeout: BusyTimeout
    private let state = Mutex(State())

    /// Creates a connection without opening the file.
    ///
    /// - Parameters:
    ///   - path: The file.
    ///   - host: The system.
    ///   - hub: The receiver of signals.
    ///   - busyLimit: How long one transaction may wait for other processes.
    ///   - main: The connection that receives signals, or `nil` if it is this one.
    init(path: LockFilePath, host: HostSystem, hub: SignalHub, busyLimit: Duration, beside main: Connection? = nil) {
        var generator = SystemRandomNumberGenerator()
        self.path = path
        self.host = host
        self.hub = hub
        self.socketName = Hex.text(of: generator.next())
        self.channel = main?.channel ?? self.socketName
        self.busyTimeout = BusyTimeout(limit: busyLimit)
    }

    // MARK: - Commands

    /// Runs a batch: first all commands in one transaction, then the checks of processes, then the parts of tasks.
    ///
    /// - Parameters:
    ///   - batch: The items.
    ///   - thread: The present thread.
    /// - Returns: Whether the batch ran, which is always so on the thread of the queue.
    func run(_ batch: [Command], on thread: CommandQueue<Command>.Thread) -> Bool {
        let jobs = batch.compactMap { command in
            if case .job(let job) = command { job } else { nil }
        }
        if thread == .caller { return self.runWithoutSleep(jobs) }
        if !jobs.isEmpty { self.run(jobs) }
        for case .checkProcesses(let completion) in batch {
            self.checkProcesses()
            completion()
        }
        for case .task(let part) in batch { part() }
        return true
    }

    /// Runs commands in one transaction, if that takes only a short time.
    ///
    /// - Returns: Whether the commands ran. They did not if the file is not open yet, if another process keeps it locked,
    ///   if the write-ahead log is due to be copied, and after an error.
    private func runWithoutSleep(_ jobs: [Job]) -> Bool {
        let database = self.state.withLock {
            WallClock.microseconds < $0.open?.flushLimit ?? 0 ? $0.open?.database : nil
        }
        return database?.runWithoutSleep { try self.complete(jobs) } ?? false
    }

    private func complete(_ jobs: [Job]) throws {
        let (completions, signals) = try self.transact(jobs)
        self.send(signals)
        for completion in completions { completion() }
    }

    /// Runs commands in one transaction, or each in its own if the shared transaction fails.
    private func run(_ jobs: [Job]) {
        do {
            try self.complete(jobs)
        } catch {
            let failure = StoreFailure.lockError(error, path: self.path.file ?? "")
            if failure.code != .storeUnavailable {
                // The error can be caused by one of the commands, so each runs again on its own.
                guard jobs.count == 1 else {
                    for job in jobs { self.run([job]) }
                    return
                }
                self.close()
            }
            for job in jobs { job.fail(failure) }
        }
    }

    private func transact(_ jobs: [Job]) throws -> ([@Sendable () -> Void], [LockTransaction.Addressed]) {
        let open = try self.opened()
        let database = open.database
        let isDurable = jobs.contains(where: \.isDurable)
        if isDurable { try database.runOnce("PRAGMA synchronous=FULL") }
        // If that fails, later commits only take longer.
        defer { if isDurable { try? database.runOnce("PRAGMA synchronous=NORMAL") } }
        try database.run("BEGIN IMMEDIATE")
        do {
            let transaction = LockTransaction(
                database: database,
                now: open.clock.now,
                process: self.process,
                channel: self.channel
            )
            if open.isFresh {
                try transaction.raiseTokens(above: WallClock.microseconds)
                transaction.isSweepDue = true
                self.state.withLock { $0.open?.isFresh = false }
            }
            let completions = try jobs.map { job -> @Sendable () -> Void in
                do {
                    return try job.work(transaction)
                } catch let error as LockError where error.code != .storeCorrupted {
                    // The command was refused, but the transaction keeps its removal of expired grants and requests.
                    return { job.fail(error) }
                }
            }
            if transaction.isSweepDue { try transaction.sweep() }
            try self.commit(open)
            return (completions, transaction.signals)
        } catch {
            if database.isInsideTransaction { _ = try? database.run("ROLLBACK") }
            if database.isInsideTransaction { self.close() }
            throw error
        }
    }

    /// Commits, and copies the log into the file if the tokens have entered a new period.
    private func commit(_ open: Open) throws {
        let database = open.database
        guard WallClock.microseconds >= open.flushLimit, !database.mustNotSleep,
            let token = try database.integer("SELECT token FROM meta"), token >= open.flushLimit
        else {
            try database.run("COMMIT")
            return
        }
        database.copyLog(atPages: 1)
        defer { database.copyLog(atPages: Schema.checkpointPages) }
        try database.run("COMMIT")
        self.state.withLock { $0.open?.flushLimit = token - token % Schema.tokenPeriod + Schema.tokenPeriod }
    }

    private func send(_ signals: [LockTransaction.Addressed]) {
        guard !signals.isEmpty else { return }
        for (channel, group) in Dictionary(grouping: signals, by: \.channel) {
            if channel == self.channel {
                for addressed in group { self.hub.deliver(addressed.signal) }
            } else if let socket = self.socket() {
                for datagram in SignalCode.datagrams(of: group.map(\.signal)) { socket.send(datagram, to: channel) }
            }
        }
    }

    // MARK: - Opening

    /// Returns the open file, and opens it first if it is not open or was replaced.
    private func opened() throws -> Open {
        if let open = self.state.withLock({ $0.open }) {
            guard StorePath.identity(of: open.path) == open.file else {
                self.close()
                return try self.open()
            }
            if let open = self.withCompanions(open) { return open }
            // Other processes use another log now. Copying this one into the file would overwrite their changes.
            open.database.keepLogApart()
            self.close()
        }
        return try self.open()
    }

    /// Returns the open file, or `nil` if its write-ahead log was removed or replaced.
    private func withCompanions(_ open: Open) -> Open? {
        let now = open.clock.now
        guard open.checked.duration(to: now) >= Self.companionInterval else { return open }
        let found = Self.companions(of: open.path)
        for (before, after) in zip(open.companions, found) where before != nil && before != after { return nil }
        var open = open
        (open.companions, open.checked) = (found, now)
        self.state.withLock { state in
            state.open?.companions = open.companions
            state.open?.checked = now
        }
        return open
    }

    private static func companions(of path: String) -> [FileIdentity?] {
        [path + "-wal", path + "-shm"].map { StorePath.identity(of: $0) }
    }

    private func open() throws -> Open {
        try self.host.sqlite.checkSupported()
        let path = try Self.preparing.withLock { _ in try self.path.prepared() }
        let file = StorePath.identity(of: path)
        let clock = try BootClock(of: self.host)
        let boot = try BootGuard(database: path)
        let database = try Schema.open(path, clock: clock, busyTimeout: self.busyTimeout, boot: boot)
        // The file was replaced while it was opened.
        guard StorePath.identity(of: path) == file else { return try self.open() }
        let open = Open(
            database: database,
            file: file,
            clock: clock,
            path: path,
            boot: boot,
            companions: Self.companions(of: path),
            checked: clock.now
        )
        self.state.withLock { $0.open = open }
        if self.hub.hasHandlers, self.socketName == self.channel { self.listen() }
        return open
    }

    private func close() {
        // The old state is destroyed, and the file closed, after the mutex is unlocked.
        _ = self.state.withLock { state in
            defer { state = State() }
            return state
        }
    }

    // MARK: - Signals

    /// Opens the socket through which other processes send signals.
    ///
    /// If that fails, waiting requests still check their state themselves, but later.
    func listen() { _ = self.socket() }

    /// Returns whether a store object receives signals.
    func isListening(_ channel: String) -> Bool {
        if channel == self.channel { return self.hub.hasHandlers }
        return self.socket()?.reaches(channel) ?? false
    }

    private func socket() -> SignalSocket? {
        if let socket = self.state.withLock({ $0.socket }) { return socket }
        guard let open = self.state.withLock({ $0.open }) else { return nil }
        let hub = self.hub
        let socket = try? SignalSocket(database: open.path, name: self.socketName, host: self.host) { datagram in
            for signal in SignalCode.signals(in: datagram) { hub.deliver(signal) }
        }
        self.state.withLock { $0.socket = socket }
        return socket
    }

    // MARK: - Watching

    /// Checks the processes ahead of this store's waiting requests, and frees the locks of dead ones.
    private func checkProcesses() {
        let waiting = self.hub.waiting
        guard !waiting.isEmpty, let open = try? self.opened() else { return }
        var watched = self.state.withLock { $0.watched }
        let granted = try? watched.refresh(open.database, waiting: waiting)
        self.state.withLock { $0.watched = watched }
        for id in granted ?? [] { self.hub.deliver(.granted(id)) }
        let freed = watched.resourcesOfDeadProcesses()
        guard !freed.isEmpty else { return }
        self.run([
            Job(
                work: { transaction in
                    for resource in freed { _ = try transaction.settled(resource) }
                    return {}
                },
                fail: { _ in }
            )
        ])
    }
}
