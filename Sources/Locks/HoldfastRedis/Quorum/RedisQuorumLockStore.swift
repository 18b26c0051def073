// SPDX-License-Identifier: Apache-2.0

public import HoldfastCore
import HoldfastRedisClient
import HoldfastSystem
import NIOCore
import NIOPosix
import Synchronization

/// A lock store on several independent Redis masters, a majority of which decides (Redlock).
///
/// Each request goes to all servers at the same time and succeeds when a majority agrees: with three servers one may be
/// down, with five two. Each server has the same keys as a single server (see ``RedisLockStore``), so that locks of
/// plain Redlock libraries on the same servers exclude locks of this store, and vice versa.
///
/// Guarantees and their conditions:
///
/// - **One holder at a time**, as long as no more than a minority of servers loses its data, or has a clock that jumps
///   ahead, within the time of one lease. A server that has restarted or was emptied does not count for longer
///   than any lease (``RedisQuorumConfiguration/restartGuard``), so restarts and `FLUSHALL` are safe.
/// - **Increasing fencing tokens**, even if the first condition fails, as long as clocks are not set back. Each server
///   proposes a token from its last one and its clock. The highest proposal of a majority becomes the token, and a
///   majority stores it before the grant takes effect. A server whose clock is ahead of the others by more than the
///   guard does not count. Otherwise its tokens could exceed the clocks of the others for so long that all servers that
///   know them can restart in the meantime, one after the other, and lose them. Two cases remain in which restarts that
///   lose data can lower tokens, by as much as such a clock was ahead: without a guard (`guard=off`), and for tokens
///   that the server issued before its clock was found to be ahead.
/// - **No starvation, but no strict order.** Each server has a queue of its own, and notifies the first request in it.
///   A new request waits behind earlier ones, and a reader stays behind an earlier writer. Two waiting writers do not
///   wait for each other, because the servers can disagree about their order. So a writer that asks again at the moment
///   of a release can overtake the first one.
/// - **No permits**, because n permits on each server would be more than n among all majorities.
///
/// The store reports waits and deadlocks as seen by a majority. Each server reports when a holder of another library
/// releases the lock there. If the user has no permission for these reports, the first waiting request polls every
/// 100 ms.
///
/// **Slow servers.** A call returns as soon as the replies of a majority decide it. Listings wait for every server that
/// can be reached. So do the removal of a record, and the search for one that no majority has, because any copy counts.
///
/// The algorithm is that of the Redis documentation ("Distributed Locks with Redis"), including its delayed restarts.
/// The second round for tokens is that of `NextId` in pottery, and is left out if all servers gave the same token.
///
/// **Votes.** A second name for one server is recognised by its run id and has no vote, except with `guard=off`.
/// Requests that arrive together can each win a minority. Those that do not wait then try again, and fail with
/// `storeUnavailable` after ten split votes. Holders that share a lock and ask at the same moment can get the same
/// token. The store compares the clocks of the servers every two seconds.
///
/// **Records** of `once`, and locks kept by `release(after:)`, can last for 24 hours whatever the guard is. Their loss
/// can repeat a job, but cannot make two runs overlap. A record is written to all servers that answer, and at least to
/// a majority. A read needs a majority, accepts a copy on any server, and writes it to the servers that lack it. So a
/// record on three servers without persistence survives two restarts between two reads, or one if a server was down
/// when it was written. A kept lock is not copied again, and ends once a majority lacks it. The record of a schedule is
/// written only at the beginning and the end of a run. To remove a record, release it by force while all servers
/// answer.
public final class RedisQuorumLockStore: LockStore {
    /// The addresses and options of the servers.
    public let configuration: RedisQuorumConfiguration

    let nodes: [QuorumNode]
    let needed: Int
    let requests = Mutex(QuorumRequests())
    let conversions = ConversionCounter()
    let handlers = SignalHandlers()
    let clocks: Mutex<ClockMonitor>
    let loop: any EventLoop
    private let onAlarm: Mutex<@Sendable (ClockAlarm) -> Void>

    /// Creates a store from a URL, without connecting yet.
    ///
    /// - Parameter url: See ``RedisQuorumConfiguration/init(url:)``.
    /// - Throws: ``LockError`` if the URL is invalid.
    public convenience init(url: String) throws {
        try self.init(configuration: RedisQuorumConfiguration(url: url))
    }

    /// Creates a store, without connecting yet.
    ///
    /// - Parameter configuration: The addresses and options of the servers.
    /// - Throws: ``LockError`` if a setting is out of its range.
    public init(configuration: RedisQuorumConfiguration) throws {
        try configuration.check()
        self.configuration = configuration
        self.needed = AcquireVoteCount.majority(of: configuration.servers.count)
        self.clocks = Mutex(ClockMonitor(nodes: configuration.servers.count))
        self.onAlarm = Mutex { _ in }
        let loop = MultiThreadedEventLoopGroup.singleton.any()
        self.loop = loop
        var generator = SystemRandomNumberGenerator()
        let channel = "hf:c:\(Hex.text(of: generator.next()))"
        let owner = WeakReference<RedisQuorumLockStore>()
        self.nodes = try configuration.servers.enumerated().map { number, server in
            var server = server
            server.asksUptime = configuration.restartGuard != nil
            let connector = try Connector(server, loop: loop)
            return QuorumNode(connector, channel: channel) {
                owner.value?.heard($0, from: number)
            } onChange: {
                owner.value?.heard(.check($0, after: .zero), from: number)
            }
        }
        owner.set(self)
    }

    deinit { for node in self.nodes { node.close() } }

    /// Exclusive, shared and update mode, conversions, lock delays, and information about waits, but no strict order.
    public var capabilities: StoreCapabilities {
        StoreCapabilities(
            name: StoreCapabilities.quorumName,
            scope: .network,
            modes: [.exclusive, .shared, .update],
            converts: true,
            showsWaits: true,
            prioritizes: false,
            handsOver: false,
            maximumLease: self.configuration.restartGuard ?? Limits.maximumLease
        ).backdating
    }

    /// Subscribes to signals; see ``LockStore/subscribe(_:)``.
    ///
    /// The handler runs on the event loop of the store's connections.
    ///
    /// - Parameter handler: The handler.
    /// - Returns: The subscription, which can be cancelled.
    public func subscribe(_ handler: @escaping @Sendable (StoreSignal) -> Void) -> SignalSubscription {
        self.handlers.add(handler)
    }

    /// Listens for messages and monitors the servers' clocks until the task is cancelled.
    ///
    /// If servers cannot be reached, the store keeps trying. If a majority refuses the connection, it throws.
    ///
    /// - Throws: ``LockError`` with code ``LockError/Code/storeRefused`` for a wrong password, a missing permission to
    ///   connect, or servers that evict keys.
    public func run() async throws {
        for node in self.nodes { node.subscription.start() }
        let refusals = await self.readClocks().compactMap { $0?.isLastingRefusal == true ? $0 : nil }
        if refusals.count >= self.needed { throw refusals[0] }
        while !Task.isCancelled {
            for node in self.nodes where self.configuration.restartGuard != nil { node.checkData {} }
            try? await Task.sleep(for: Self.clockInterval)
            _ = await self.readClocks()
        }
    }

    /// Returns whether a server has kept its data for longer than any lease, so that its votes count.
    func counts(_ number: Int, ages: [ServerUptime?]? = nil) -> Bool {
        guard let time = self.configuration.restartGuard else { return true }
        return ServerUptime.hasBeenUp(number, of: ages ?? self.nodes.map(\.age), for: time, at: .now)
    }

    /// Returns the known uptimes, including the last known ones of unreachable servers whose votes are being counted.
    func ages(weighing isWeighed: (Int) -> Bool) -> [ServerUptime?] {
        self.nodes.enumerated().map { number, node in isWeighed(number) ? node.lastAge : node.age }
    }

    /// Returns the reason why a server's votes do not count, if there is one besides its uptime.
    ///
    /// Either the server already votes under another name, or its clock is ahead of the others by more than the restart
    /// guard. Tokens are based on the servers' clocks. All servers that know a token can restart one after the other,
    /// each for at least the time of the guard. By then, the clocks of the others must have passed the token.
    func objection(to number: Int, ages: [ServerUptime?]) -> LockError? {
        if let twin = ServerUptime.twin(of: number, among: ages) {
            return LockError(
                .storeRefused,
                """
                \(self.nodes[number].address) and \(self.nodes[twin].address) are one server, which would vote twice; name each \
                server once
                """
            )
        }
        guard let time = self.configuration.restartGuard,
            let lead = self.clocks.withLock({ $0.lead(of: number) })
                ?? ServerUptime.lead(of: number, among: ages),
            lead > time
        else { return nil }
        return LockError(
            .storeUnavailable,
            """
            the clock of \(self.nodes[number].address) is \(lead.brief) ahead of the others', more than the guard of \
            \(time.brief), so its votes do not count; correct the clock
            """
        )
    }

    // MARK: - Clocks

    /// A server's clock that jumped, or that differs from the clocks of the other servers.
    public struct ClockAlarm: Sendable, Hashable {
        /// The server, as `host:port`.
        public let server: String
        /// How far the clock jumped, or how far it is from the others.
        public let by: Duration
        /// Whether the clock jumped since the last reading; otherwise it differs from the others.
        public let isJump: Bool
    }

    /// The interval of clock readings.
    private static let clockInterval: Duration = .seconds(2)

    /// The largest difference between two servers' clocks at the last reading.
    ///
    /// The clocks are read every two seconds while ``run()`` runs.
    public var clockSkew: Duration { self.clocks.withLock { $0.skew } }

    /// Sets the handler for clocks that jump or differ from the others; it is called once for each event.
    ///
    /// A clock that jumps ahead ends the leases on its server early. Until the next renewal of a lock, one server less
    /// holds it.
    ///
    /// - Parameter handler: The handler, which replaces the previous one. It must not block.
    public func onClockAlarm(_ handler: @escaping @Sendable (ClockAlarm) -> Void) {
        self.onAlarm.withLock { $0 = handler }
    }

    /// Reads the clocks of all servers.
    ///
    /// - Returns: The error of each server, or `nil`.
    @discardableResult
    func readClocks() async -> [LockError?] {
        await FanOut.run(self.nodes.count) { number, done in
            let sent = ContinuousClock.now
            self.nodes[number].readTime { outcome in
                let received = ContinuousClock.now
                switch outcome {
                case .failure(let error): done(.failure(error))
                case .success(let time):
                    self.took(time, of: number, sent: sent, received: received)
                    done(.success(()))
                }
            }
        } decide: { (answers: [Result<Void, LockError>?]) -> [LockError?]? in
            if answers.contains(where: { $0 == nil }) { return nil }
            return answers.map { if case .failure(let error)? = $0 { error } else { nil } }
        }
    }

    private func took(
        _ time: Duration,
        of number: Int,
        sent: ContinuousClock.Instant,
        received: ContinuousClock.Instant
    ) {
        guard let alarm = self.clocks.withLock({ $0.read(time, of: number, sent: sent, received: received) }) else {
            return
        }
        let news = ClockAlarm(server: self.nodes[number].address, by: alarm.by, isJump: alarm.isJump)
        self.onAlarm.withLock { $0 }(news)
    }

    // MARK: - Messages

    /// The pause, in ms, after one server reports a free lock, in which the others can report it too.
    private static let hintPause: ClosedRange<Int64> = 2...8

    private func heard(_ event: Subscription.Event, from node: Int) {
        guard case .message(let payload) = event else {
            if case .interrupted = event { self.handlers.emit(.interrupted) }
            return
        }
        if let signal = ScriptReplies.signal(payload) { self.heard(signal, from: node) }
    }

    private func heard(_ signal: StoreSignal, from node: Int) {
        switch signal {
        case .granted(let id), .handedOver(let id, _, since: _), .check(let id, after: .zero):
            // This store holds the lock on a majority, and the server offers a missing grant.
            let lacksGrant = self.requests.withLock { $0.holds(id, at: .now) && $0[id]?.isUpgrading == false }
            if lacksGrant { return self.repairGrant(id, on: node) }
            switch self.requests.withLock({ $0.hear(id, isLoss: false, from: node, of: self.nodes.count) }) {
            case .now: self.handlers.emit(.check(id, after: .zero))
            case .soon:
                self.loop.scheduleTask(in: .milliseconds(Int64.random(in: Self.hintPause))) { [weak self] in
                    guard let self, self.requests.withLock({ $0.takeHint(id) }) else { return }
                    self.handlers.emit(.check(id, after: .zero))
                }
            case .known: break
            }
        case .check: self.handlers.emit(signal)
        case .lost(let id, _):
            guard self.requests.withLock({ $0.hear(id, isLoss: true, from: node, of: self.nodes.count) }) == .now else {
                return
            }
            _ = self.requests.withLock { $0.remove(id) }
            self.handlers.emit(signal)
        case .revokeRequested, .interrupted, .doubted: self.handlers.emit(signal)
        // The majority has the locks, and the restart guard keeps that server from voting.
        case .serverReplaced: break
        }
    }
}
