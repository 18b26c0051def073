// SPDX-License-Identifier: Apache-2.0

public import HoldfastCore
package import HoldfastSQLiteClient
import HoldfastSystem
import Synchronization

/// A store that keeps the locks of all processes of one machine in an SQLite file, without any setup.
///
/// The store has these guarantees:
/// - All processes that open the same file on the same kernel follow the rules of `LockTable`.
/// - Leases are measured by the machine's time since boot. A reboot ends all grants. Fencing tokens continue to rise.
/// - If a process exits, crashes or is killed, its locks are free for the next request at once. Requests that already
///   wait get them within about 0.1 s. The store can detect this only within one PID namespace; otherwise the locks end
///   with their leases. A process that is stopped or slow keeps its locks until their leases expire. ``detach(_:)``
///   makes a grant independent of its process.
/// - A datagram wakes requests that wait in other processes. No background work runs while no request waits.
/// - Fencing tokens rise across all resources of a file. They also rise after the file was deleted, unless the wall
///   clock was set back.
///
/// The cost of a request does not depend on the number of holders and waiters. If a lock has more than a hundred
/// holders, the store may detect a dead process among them only after the others have renewed their leases.
///
/// The store does not coordinate several machines, and refuses a file on a network file system. It needs SQLite 3.37.
///
/// Commits are written to the file, but flushed to the disk only with the first grant in each period of about four
/// seconds. A power failure or a kernel crash ends all grants anyway, and the tokens then skip more numbers than the
/// lost commits can have used.
///
/// The first command opens the file. If the file is unusable, the command throws, and the next command tries again.
/// A command on a single lock takes about 30 µs and runs on the thread of its caller. The store has a thread of its own
/// for everything that takes longer: waiting for other processes, copying the write-ahead log, and lists of locks.
///
/// The default file is the same whether or not a session sets `XDG_STATE_HOME`: of `$XDG_STATE_HOME/holdfast` and
/// `~/.local/state/holdfast`, one is a symbolic link to the other. If both contain a lock file that is in use, the
/// store grants no locks until the programs that use one of them have ended.
///
/// SQLite before 3.51.3 can corrupt a database when one process resets the write-ahead log while another begins to copy
/// it. With such a library the store uses `SQLITE_CHECKPOINT_FULL`, during which no process writes.
///
/// The store refuses a symbolic link, a second hard link, and a file or directory that everybody may write to; sticky
/// directories such as `/tmp` are accepted. Root can use every user's file, but cannot create the first one in another
/// user's directory.
///
/// Keep space free on a file system with blocks below 4 KiB, such as a very small ext4. When it is full, SQLite can
/// crash the process with `SIGBUS`.
public final class SQLiteLockStore: LockStore, DetachableStore {
    /// The abilities of the store: every mode, for all processes of one machine.
    public let capabilities = StoreCapabilities(
        name: "sqlite",
        scope: .machine,
        modes: Set(LockMode.Kind.allCases),
        converts: true,
        showsWaits: true
    ).backdating

    /// The interval at which the store checks whether the processes ahead of waiting requests are alive.
    ///
    /// It finds a dead process within 0.1 s.
    private static let processCheckInterval: Duration = .milliseconds(60)
    /// How long `run()` waits before it tries again to open a file that other processes keep locked.
    private static let openingPause: Duration = .seconds(1)

    let hub = SignalHub()
    let connection: Connection
    private let commands: CommandQueue<Connection.Command>
    private let callers: CallerExecutor?
    /// The queue for renewals, which is separate if callers can run tasks on the thread of the other commands.
    private let renewals: CommandQueue<Connection.Command>

    /// Creates a store without opening the file.
    ///
    /// The first command creates missing directories with mode 0700 and the file with mode 0600. It refuses symbolic
    /// links, files and directories of other users, and directories that everybody can write to.
    ///
    /// - Parameters:
    ///   - path: The file. The default is `$XDG_STATE_HOME/holdfast/locks.db`, or `~/.local/state/holdfast/locks.db` if
    ///     that variable is not set.
    ///   - offersExecutor: Whether tasks can run on the store's thread; see ``executor``. Renewals then have a thread
    ///     and a connection to the file of their own.
    public convenience init(path: String? = nil, offersExecutor: Bool = false) {
        self.init(path: path, busyLimit: Connection.busyLimit, offersExecutor: offersExecutor)
    }

    /// Creates a store with a limit for how long a transaction waits for other processes that lock the file.
    package init(path: String?, busyLimit: Duration, offersExecutor: Bool = false, host: HostSystem = .current) {
        let connection = Connection(path: LockFilePath(path), host: host, hub: self.hub, busyLimit: busyLimit)
        self.connection = connection
        self.commands = CommandQueue(spins: ProcessInfo.processInfo.activeProcessorCount > 1) {
            connection.run($0, on: $1)
        }
        self.callers = offersExecutor ? CallerExecutor(self.commands) : nil
        if offersExecutor {
            let other = Connection(
                path: connection.path,
                host: host,
                hub: self.hub,
                busyLimit: busyLimit,
                beside: connection
            )
            self.renewals = CommandQueue(spins: false) { other.run($0, on: $1) }
        } else {
            self.renewals = self.commands
        }
    }

    /// An executor that runs tasks on the store's thread, or `nil` if the store was created without one.
    ///
    /// ```swift
    /// let store = SQLiteLockStore(offersExecutor: true)
    /// await withTaskExecutorPreference(store.executor) { … }
    /// ```
    ///
    /// A command from such a task needs two thread switches less. A task that blocks or computes for long delays all
    /// commands of the store except renewals.
    public var executor: (any TaskExecutor)? { self.callers }

    /// The path of the file, or `nil` if the store has none.
    ///
    /// There is no path if neither `XDG_STATE_HOME` nor `HOME` is set to an absolute path, or if the given path is
    /// relative and the working directory was deleted.
    public var path: String? { self.connection.path.file }

    // MARK: - Requests

    /// Acquires a lock or joins its queue; see `LockStore`.
    ///
    /// - Throws: `LockError`.
    public func acquire(_ request: LockRequest) async throws -> AcquireReply {
        try self.capabilities.check(request)
        let reply = try await self.perform(isShort: true) { try $0.acquire(request) }
        switch reply {
        case .waiting: self.hub.track(request.key, isWaiting: true)
        case .granted, .busy, .finished: self.hub.track(request.key, isWaiting: false)
        }
        return reply
    }

    /// Renews grants in one transaction; see `LockStore`.
    ///
    /// - Throws: `LockError`.
    public func renew(_ renewals: [Renewal]) async throws -> [RenewReply] {
        guard renewals.count <= Limits.maximumRenewalBatch else {
            throw LockError(
                .invalidArgument,
                "\(renewals.count) renewals in one call; the limit is \(Limits.maximumRenewalBatch)"
            )
        }
        return try await self.perform(on: self.renewals) { transaction in
            try renewals.map { try transaction.renew($0) }
        }
    }

    /// Releases a lock and grants it to the next waiters; see `LockStore`.
    ///
    /// - Throws: `LockError`.
    public func release(_ grant: GrantKey) async throws -> ReleaseReply {
        let reply = try await self.perform(isShort: true) { try $0.release(grant) }
        self.hub.track(grant, isWaiting: false)
        return reply
    }

    /// Withdraws a request, whether it waits or was granted; see `LockStore`.
    ///
    /// - Throws: `LockError`.
    public func withdraw(_ request: GrantKey) async throws -> WithdrawReply {
        self.hub.track(request, isWaiting: false)
        return try await self.perform(isShort: true) { try $0.withdraw(request) }
    }

    /// Changes the mode of a grant; see `LockStore`.
    ///
    /// - Throws: `LockError`.
    public func convert(_ conversion: Conversion) async throws -> ConvertReply {
        let reply = try await self.perform(isShort: true) { try $0.convert(conversion) }
        switch reply {
        case .waiting: self.hub.track(conversion.key, isWaiting: true)
        case .converted, .busy, .lost: self.hub.track(conversion.key, isWaiting: false)
        }
        return reply
    }

    /// Makes a grant independent of the lifetime of this process; see `DetachableStore`.
    ///
    /// - Throws: `LockError`.
    public func detach(_ grant: GrantKey) async throws { try await self.perform { try $0.detach(grant) } }

    // MARK: - Operators

    /// Asks the holders of a resource to release it; see `LockStore`.
    ///
    /// - Throws: `LockError`.
    public func revoke(_ resource: Resource) async throws -> RevokeReply {
        try await self.perform { [connection = self.connection] transaction in
            let (asked, channels) = try transaction.revoke(resource)
            return RevokeReply(asked: asked, reached: channels.count { connection.isListening($0) })
        }
    }

    /// Ends all grants of a resource; see `LockStore`.
    ///
    /// - Throws: `LockError`.
    public func forceRelease(_ resource: Resource) async throws -> [Holder] {
        try await self.perform { try $0.forceRelease(resource) }
    }

    /// Returns the holders and waiters of a resource; see `LockStore`.
    ///
    /// - Throws: `LockError`.
    public func status(of resource: Resource) async throws -> ResourceStatus {
        try await self.perform { try $0.status(of: resource) }
    }

    /// Returns the status of all resources that are not free, ordered by name; see `LockStore`.
    ///
    /// - Throws: `LockError`.
    public func survey(_ pattern: ResourcePattern, after cursor: SurveyPage.Cursor?) async throws -> SurveyPage {
        try await self.perform { try $0.survey(pattern, after: cursor) }
    }

    // MARK: - Signals and background

    /// Returns the status of all resources that the requests of an owner depend on, at one moment; see `LockStore`.
    ///
    /// - Throws: `LockError`.
    public func waits(of owner: OwnerID, for resource: Resource) async throws -> [ResourceStatus] {
        try await self.perform { try $0.reach(of: owner) }
    }

    /// Does nothing, because the store knows all waits.
    public func recordWait(of owner: OwnerID, for resource: Resource) async {}

    /// Registers a handler for signals, and lets other processes send signals to this one.
    ///
    /// - Parameter handler: The function that receives each signal.
    /// - Returns: A subscription that ends when it is cancelled.
    public func subscribe(_ handler: @escaping @Sendable (StoreSignal) -> Void) -> SignalSubscription {
        let subscription = self.hub.subscribe(handler)
        let listening = Connection.Job(
            work: { [connection = self.connection] _ in { connection.listen() } },
            fail: { _ in }
        )
        self.commands.submit(.job(listening))
        return subscription
    }

    /// Frees locks of dead processes that requests of this store wait for, until the task is cancelled.
    ///
    /// - Throws: `LockError` if the file is unusable. If other processes only keep it locked, the function tries again.
    public func run() async throws {
        try await self.openFile()
        await withDiscardingTaskGroup { group in
            group.addTask { await self.keepSweeping() }
            for await _ in self.hub.beginnings() {
                while self.hub.hasWaiting, !Task.isCancelled {
                    try? await Task.sleep(for: Self.processCheckInterval)
                    await self.checkProcesses()
                }
            }
        }
    }

    /// Removes expired grants while few new ones are made: every ten seconds, and again soon while there are many.
    private func keepSweeping() async {
        var pause = Duration.seconds(1)
        while (try? await Task.sleep(for: pause)) != nil {
            // A file that cannot be written fails the requests too, which report it.
            let hasMore = try? await self.perform { try $0.sweep() }
            pause = hasMore == true ? .milliseconds(10) : .seconds(10)
        }
    }

    private func openFile() async throws {
        while !Task.isCancelled {
            do {
                return try await self.perform { _ in }
            } catch let error as LockError where error.code == .storeUnavailable {
                try? await Task.sleep(for: Self.openingPause)
            }
        }
    }

    // MARK: - Commands

    /// Reads the file for diagnosis, without the rules of a lock command.
    func inspect<Reply: Sendable>(_ body: @escaping @Sendable (SQLiteDatabase) throws -> Reply) async throws -> Reply {
        try await self.perform { try body($0.database) }
    }

    /// Returns the number of SQLite's virtual machine steps that this store has run so far, for tests.
    package func steps() async throws -> Int { try await self.inspect { $0.steps } }

    /// Runs a command in a transaction; cancelling the caller does not stop it.
    ///
    /// - Parameters:
    ///   - queue: The queue, if it is not that of most commands.
    ///   - isShort: Whether the command takes so little time that it can run on this thread.
    ///   - isDurable: Whether the commit has to be on the disk before the call returns.
    ///   - body: The command.
    /// - Returns: The result of the command.
    /// - Throws: The error of the command, or `LockError` when the file cannot be used.
    @concurrent
    func perform<Reply: Sendable>(
        on queue: CommandQueue<Connection.Command>? = nil,
        isShort: Bool = false,
        isDurable: Bool = false,
        _ body: @escaping @Sendable (LockTransaction) throws -> Reply
    ) async throws -> Reply {
        try await withCheckedThrowingContinuation { continuation in
            let job = Connection.Job(
                work: { transaction in
                    let reply = try body(transaction)
                    return { continuation.resume(returning: reply) }
                },
                fail: { continuation.resume(throwing: $0) },
                isDurable: isDurable
            )
            (queue ?? self.commands).submit(.job(job), isShort: isShort)
        }
    }

    @concurrent
    private func checkProcesses() async {
        await withCheckedContinuation { continuation in
            self.commands.submit(.checkProcesses { continuation.resume() })
        }
    }
}

extension SQLiteLockStore: HolderRenamingStore {
    package func renameHolder(of grant: GrantKey, to owner: OwnerID) async throws {
        try await self.perform { try $0.renameHolder(of: grant, to: owner) }
    }
}
