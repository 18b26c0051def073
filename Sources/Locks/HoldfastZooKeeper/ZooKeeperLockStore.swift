// SPDX-License-Identifier: Apache-2.0

public import HoldfastCore
import Synchronization

/// A store that keeps locks in a ZooKeeper ensemble, version 3.5 or later.
///
/// Each lock is a queue of ephemeral sequential nodes below a node of its own: the lock on `a/b` is the node
/// `root/a/b`. The nodes are named as in Curator or kazoo (``ZooKeeperConfiguration/Layout``), so that programs in
/// other languages can use the same locks. A release wakes only the next waiter. The fencing token is the ID of the
/// transaction that created the holder's node (`czxid`). A downgrade keeps the token. An upgrade takes a higher one.
///
/// ZooKeeper has sessions instead of leases. While the process is alive, the store enforces the lease: it deletes the
/// node of a grant that is not renewed in time. If the process dies or loses its connection, the servers delete its
/// nodes when the session timeout has passed, and only then grant the lock to a waiter. A holder can therefore rely on
/// a lock only for a part of the session timeout after its last request, however long the lease is
/// (`capabilities.sessionLease`).
///
/// That part is shorter than the session timeout because the leader, which measures the timeout, hears from the clients
/// of other servers only twice per tick. The part is the session timeout minus half a tick and 15 %. With the default
/// session timeout and tick (``ZooKeeperConfiguration/tick``) it is 24 s. The store confirms a grant or a renewal only
/// when it is certain that no leader ends the session within that time. That needs a recent write, because a leader that
/// was replaced still answers other requests. An idle session sends a `sync` every 4 % of its timeout, and writes nothing.
///
/// If a server leaves requests unanswered for 5 % of the session timeout, and at least a second, the store moves its
/// session to the next server. With a single host it waits for 20 %, and then connects to that host again. While writes
/// are slow, it waits for up to 25 %. After a whole session timeout without a connection, it begins a new session.
///
/// The store watches nodes with at most 700 KiB of paths per session, because a client with more watches cannot
/// reconnect. Beyond that limit it checks the node of a grant at each renewal, and polls for requests that wait.
///
/// Each request lists all nodes of its lock, about 60 bytes each, because ZooKeeper cannot list a part of them. The
/// cost of a request is therefore proportional to the number of holders and waiters. If a lock has 10,000 nodes or
/// more, a request fails with `limitReached` before it writes anything. A store object that has not listed the lock
/// since it had 5,000 nodes applies the limit only after its first request.
///
/// The store does not support priorities, barging and lock delays, because other clients of the same lock would ignore
/// them. Grants cannot outlive their process. TLS is not supported, because Debian's client library lacks it. The
/// layouts `curator-rw` and `kazoo` have only exclusive and shared locks, and the only conversion is the downgrade. The
/// servers must be trusted: some malformed replies make the client library terminate the process. The ages of other
/// processes' nodes are based on the wall clock of the servers and are only informative.
///
/// All stores of a process with the same ensemble, user and session timeout share one session by default.
///
/// The paths of one program's locks may have 2,000,000 bytes, with 80 more for each node. That is about 15,000 names
/// like `devices/UUID`, or 8,500 inside another lock. With more, a crash of the program could keep the servers from
/// restarting, so further requests fail with `limitReached`. So do requests beyond 8,192 unanswered calls, a quarter of
/// which are reserved for releases and renewals.
public final class ZooKeeperLockStore: LockStore {
    typealias Instant = ContinuousClock.Instant

    /// The address and the settings of the store.
    public let configuration: ZooKeeperConfiguration

    let session: Session
    /// The state of all requests of this store in the queues of their locks.
    let machine: Mutex<QueueMachine>
    let askers = Askers()
    let handlers = SignalHandlers()
    let deletions: DeletionQueue
    let createdParents = Mutex(CreatedParents())
    let owners = OwnerCache()
    /// What waiting requests read: the queue of their lock, and the nodes of its holders.
    let queueReads = SharedReads<Attempt> { .children(of: $0) }
    let holderReads = SharedReads<CallContext.ReplyHandler> { .read(path: $0) }
    /// How many lists of each lock are on their way together with new nodes.
    let ownLists = Mutex<[String: Int]>([:])
    /// When expired records of schedules were last deleted.
    let lastJobSweep = Mutex<Instant?>(nil)
    private let listener: Mutex<Int?> = Mutex(nil)

    /// The abilities that do not depend on the session.
    let fixedCapabilities: StoreCapabilities

    /// The abilities of the store, which depend on the layout and on the session that the servers grant.
    public var capabilities: StoreCapabilities {
        var capabilities = self.fixedCapabilities
        capabilities.sessionLease = self.session.lease
        return capabilities
    }

    /// Creates a store from a URL without connecting.
    ///
    /// - Parameter url: A URL as described at ``ZooKeeperConfiguration/init(url:)``.
    /// - Throws: ``LockError`` if the URL is invalid or requires an unsupported feature.
    public convenience init(url: String) throws {
        try self.init(configuration: ZooKeeperConfiguration(url: url))
    }

    /// Creates a store without connecting.
    ///
    /// - Parameter configuration: The address and the settings.
    /// - Throws: ``LockError`` if a setting is out of range, or if Holdfast does not know the version of libzookeeper.
    public init(configuration: ZooKeeperConfiguration) throws {
        try ZooKeeperClientVersion.check()
        try configuration.check()
        var generator = SystemRandomNumberGenerator()
        self.configuration = configuration
        self.session = SessionPool.session(for: configuration.sessionSettings)
        self.machine = Mutex(QueueMachine(layout: configuration.layout, origin: generator.next()))
        self.deletions = DeletionQueue(timeout: configuration.timeout, layout: configuration.layout)
        self.fixedCapabilities = Self.capabilities(configuration)
        let key = self.session.listen { [weak self] event in
            self?.handle(event)
            return self != nil
        }
        self.listener.withLock { $0 = key }
    }

    deinit {
        if let key = self.listener.withLock({ $0 }) { self.session.ignore(key) }
        // Other stores can keep the session open, and with it the nodes of this store.
        let connection = self.session.connection
        for effect in self.machine.withLock({ $0.handle(.close, at: .now) }) {
            switch effect {
            case .delete(let path, _): self.deletions.delete(path, over: connection)
            case .search(let attempt):
                self.deletions.search(parent: attempt.parent, guid: attempt.guid, over: connection)
            case .unwatch(let watch): CallbackTable.shared.removeWatch(watch)
            default: break
            }
        }
        self.deletions.finish(on: self.session)
    }

    private static func capabilities(_ configuration: ZooKeeperConfiguration) -> StoreCapabilities {
        var capabilities = StoreCapabilities(
            name: "zookeeper",
            scope: .network,
            modes: configuration.layout == .curator ? Set(LockMode.Kind.allCases) : [.exclusive, .shared],
            converts: true,
            showsWaits: true,
            delaysAfterLoss: false,
            prioritizes: false,
            barges: false
        )
        capabilities.longestSessionLease = LeaderContact.sessionLease(
            session: configuration.sessionTimeout,
            tick: configuration.slowestTick
        )
        return capabilities
    }

    /// Registers a handler for signals; see ``LockStore/subscribe(_:)``.
    ///
    /// The handler runs on threads of the client library and of the session's timer.
    ///
    /// - Parameter handler: The function that receives each signal.
    /// - Returns: A subscription that ends when it is cancelled.
    public func subscribe(_ handler: @escaping @Sendable (StoreSignal) -> Void) -> SignalSubscription {
        self.handlers.add(handler)
    }

    /// Keeps the session open until the task is cancelled.
    ///
    /// While the ensemble cannot be reached, the session keeps trying to connect. After the cancellation, the function
    /// waits up to two seconds until the nodes of released locks are deleted.
    ///
    /// - Throws: ``LockError`` with code ``LockError/Code/storeRefused`` as soon as the servers reject the user or the
    ///   session timeout.
    public func run() async throws {
        let (refusals, continuation) = AsyncStream<LockError>.makeStream(bufferingPolicy: .bufferingOldest(1))
        let key = self.session.listen { event in
            if case .refused(let error) = event { continuation.yield(error) }
            return true
        }
        defer { self.session.ignore(key) }
        self.session.forgetRefusal()
        do {
            // Starts to connect, and does not wait for the connection, so that a cancelled task ends at once.
            _ = try await self.session.connect(by: .now)
        } catch let error as LockError where error.code == .storeRefused {
            throw error
        } catch {
            // The ensemble can become available later. Until then, each call reports the error itself.
        }
        // The loop ends when the task is cancelled.
        for await refusal in refusals { throw refusal }
        await self.deletions.drain(by: .now.advanced(by: Session.drainLimit))
    }

    /// Ends the session, and with it all locks of all stores that share it.
    ///
    /// - Parameter limit: How long to wait for pending calls. Calls that are still pending after that fail.
    package func closeSession(draining limit: Duration) async { await self.session.close(draining: limit) }

    /// The number of completions and watches that the client library has not yet reported to this process.
    package static var expectedCallbacks: Int { CallbackTable.shared.count }

    // MARK: - Events of the session

    private func handle(_ event: Session.Event) {
        switch event {
        case .connected(let connection): self.deletions.retry(over: connection)
        case .doubted: self.handlers.emit(.doubted)
        case .abandoned(let epoch): self.handle(.sessionAbandoned(epoch: epoch), in: nil)
        case .ended(let epoch):
            self.deletions.forgetDenials()
            self.handle(.sessionEnded(epoch: epoch), in: nil)
        case .refused: break
        case .tick:
            let context = self.currentContext
            self.handle(.tick, in: context)
            if let context { self.deletions.retry(over: context.connection) }
        }
    }

    // MARK: - Names

    /// The servers, for error messages.
    var address: String { self.configuration.servers.joined(separator: ",") }

    /// The node below which the store keeps its locks.
    var rootNode: String { self.configuration.root.isEmpty ? "/" : self.configuration.root }

    /// The node below which the store keeps data other than locks.
    var ownNode: String {
        let user = self.configuration.access == .creator ? self.configuration.user : nil
        return "\(self.configuration.root)/\(LockPath.ownNode(of: user))"
    }

    /// Returns the path of the node of a lock.
    func path(of resource: Resource) -> String {
        LockPath.path(of: resource, below: self.configuration.root, names: self.configuration.names)
    }
}

extension ZooKeeperLockStore: ConnectingStore {
    package func awaitConnection(within limit: Duration) async throws {
        _ = try await self.session.connect(by: .now.advanced(by: min(limit, self.configuration.timeout)))
    }
}
