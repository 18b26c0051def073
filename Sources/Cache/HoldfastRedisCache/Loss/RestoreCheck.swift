// SPDX-License-Identifier: Apache-2.0

import HoldfastCore
import HoldfastRedisClient
import HoldfastTiers
import NIOCore
import Synchronization

/// Ends the sessions of a namespace after a start from a snapshot, unless the snapshot has their last change.
///
/// Redis does not say whether it wrote a snapshot at an orderly shutdown or an hour before a crash. So each change of an
/// existing session also moves a *checkpoint* on the same server, and tells the other processes:
///
/// ```
/// HFC1R START KEPT LAST MINIMUM
/// ```
///
/// `START` is the latest start that was checked, `KEPT` the last change in its snapshot, and `LAST` the last change of all.
/// The sessions stay only if a process that was listening before the start connects in time, and no process knows of a
/// change that the server lacks. Otherwise `MINIMUM` rises, and no session with a lower version is used, as in
/// ``LossDetector``.
///
/// In a cluster, a checkpoint cannot stand for the other masters, so any start from a snapshot ends the sessions.
final class RestoreCheck: Sendable {
    /// What this process knows of one namespace.
    private struct Checkpoint {
        var start: UInt64 = 0
        /// The last change after each start; a message can tell of a start that this process has yet to check.
        var lastChanges: [UInt64: UInt64] = [:]
        var minimum: UInt64 = 0
        /// The run of the server at the last check.
        var run: String?
        /// Whether the checkpoint was read while the subscription worked, so that no later change was missed.
        var hasHeardAll = false

        mutating func add(change: UInt64, after start: UInt64) {
            guard start >= self.start else { return }
            self.lastChanges[start] = max(self.lastChanges[start] ?? 0, change)
        }
    }

    /// A change, and the run of the server that has made it.
    private struct Change {
        var version: UInt64 = 0
        var run = ""
    }

    private struct State {
        var checkpoints: [String: Checkpoint] = [:]
        var isListening = false
        /// When the subscription was lost, until it works again.
        var interruptedAt: ContinuousClock.Instant?
        var subscription: SignalSubscription?

        /// The server may have been up during a gap in the messages, so a long one ends what this process can vouch for.
        mutating func forgetAfterLongGap() {
            guard let interruptedAt, interruptedAt.duration(to: .now) > RestoreCheck.longestGap else { return }
            for namespace in self.checkpoints.keys { self.checkpoints[namespace]?.hasHeardAll = false }
        }
    }

    /// All messages have this sender and one number, so caches take them for repeats and ignore them.
    private static let origin: UInt64 = 0x4846_4331_52
    /// The longest restart that sessions outlast.
    private static let longestGap: Duration = .seconds(60)
    /// How long a process that cannot vouch for a snapshot waits for one that can, which has to connect again.
    private static let timeForWitness: Duration = .seconds(3)
    private static let pauses = RetrySchedule(base: .milliseconds(50), cap: .seconds(1))

    private let access: RedisConnections
    private let losses: LossDetector
    private let prefix: String
    private let channel: String
    private let state = Mutex(State())

    init(_ connection: RedisCacheConnection, prefix: String, losses: LossDetector) {
        self.access = connection.access
        self.losses = losses
        self.prefix = prefix
        self.channel = connection.channel
        let subscription = connection.hub.add { [weak self] in self?.handle($0) }
        self.state.withLock { $0.subscription = subscription }
    }

    deinit { self.state.withLock { $0.subscription?.cancel() } }

    /// The only master; `nil` in a cluster.
    private var master: RedisMaster? { if case .one(let master) = self.access.servers { master } else { nil } }

    private var run: String? { self.master?.connection.report.id }

    /// Returns the version below which the sessions of a namespace have ended, after a check of the masters of some keys.
    func minimum(in namespace: String, checking keys: [String]) async throws(LockError) -> UInt64 {
        let restoredAt = try await self.losses.restoredAt(checking: keys)
        let known = self.state.withLock { $0.checkpoints[namespace] } ?? Checkpoint()
        if known.start == 0 { self.master?.subscription.start() }
        if known.start == 0 || known.start < restoredAt || known.run != self.run {
            try await self.decide(about: namespace)
        }
        return self.minimum(in: namespace)
    }

    /// Returns that version as far as it is known; 0 if the namespace has no sessions.
    func minimum(in namespace: String) -> UInt64 {
        let minimum = self.state.withLock { $0.checkpoints[namespace]?.minimum }
        return minimum.map { max($0, self.losses.unreportedMinimum(in: namespace)) } ?? 0
    }

    /// Records the minimum that is stored with the generations of a namespace.
    func learn(minimum: UInt64, in namespace: String) {
        self.state.withLock { state in
            if state.checkpoints[namespace]?.minimum ?? .max < minimum {
                state.checkpoints[namespace]?.minimum = minimum
            }
        }
    }

    /// Moves the checkpoint past a change, if the namespace has sessions.
    func record(_ version: UInt64, in namespace: String, by answer: RedisClient.Answer) async throws(LockError) {
        guard self.master != nil, let start = self.start(of: namespace) else { return }
        // The message has to name the present start.
        _ = try await self.minimum(in: namespace, checking: [])
        if try await self.check(namespace, recording: Change(version: version, run: answer.server ?? "")) { return }
        // Another run has answered. Unless that has read a snapshot, it is for the loss detector to find the change there.
        _ = try await self.minimum(in: namespace, checking: [])
        let change = Change(version: version, run: self.run ?? "")
        guard self.start(of: namespace) == start, try await self.check(namespace, recording: change) else {
            throw LockError(.storeUnavailable, "the server has restarted, and may have lost the change")
        }
    }

    private func start(of namespace: String) -> UInt64? { self.state.withLock { $0.checkpoints[namespace]?.start } }

    /// Reads the checkpoint; after a new start, a witness or else this process decides about the sessions.
    private func decide(about namespace: String) async throws(LockError) {
        let end = ContinuousClock.now + (self.master == nil ? .zero : Self.timeForWitness)
        while try await !self.check(namespace, waitsForWitness: .now < end) {
            guard (try? await Task.sleep(for: .milliseconds(100))) != nil else {
                throw LockError(
                    .storeUnavailable,
                    "the call was cancelled while the sessions were checked after a restart"
                )
            }
        }
    }

    /// Runs the script once.
    ///
    /// - Returns: `false` if another run of the server has made the change, or if no witness has decided yet.
    private func check(_ namespace: String, recording change: Change = Change(), waitsForWitness: Bool = true)
        async throws(LockError) -> Bool
    {
        let key = CacheKeys(prefix: self.prefix, namespace: namespace).checkpoint
        let restoredAt = try await self.losses.restoredAt(checking: [key])
        let run = self.run
        let (known, isListening) = self.state.withLock { state in
            state.forgetAfterLongGap()
            // From now on, messages about the namespace count.
            let known = state.checkpoints[namespace] ?? Checkpoint()
            state.checkpoints[namespace] = known
            return (known, state.isListening)
        }
        let numbers = [restoredAt, known.start, known.lastChanges[known.start] ?? 0]
        let role = known.hasHeardAll ? "witness" : waitsForWitness ? "wait" : "decide"
        let ttl = TierReadPurpose.longestStorage.millisecondsRoundedUp
        let arguments =
            numbers.map { String($0) } + [role, String(ttl), String(change.version), change.run, self.channel]
        let message = self.message(about: change.version, after: known.start, in: namespace)
        let answer = try await self.access.client.send(to: .slot(RedisSlot(of: key))) { encoder, isKnown in
            CacheScripts.restore.begin(&encoder, keys: 1, arguments: arguments.count + 1, isKnown: isKnown)
            for part in [key] + arguments { encoder.part(part) }
            encoder.part(message)
        }
        let reply = answer.reply.elements?.compactMap(\.number).map { UInt64(clamping: $0) } ?? []
        guard answer.reply.elements?.isEmpty != true else { return false }
        guard reply.count == 3 else { throw CacheFailure.unreadable }
        self.state.withLock { state in
            guard var checkpoint = state.checkpoints[namespace], reply[0] >= checkpoint.start else { return }
            let hasHeardAll = checkpoint.hasHeardAll && checkpoint.start == reply[0]
            checkpoint.hasHeardAll = hasHeardAll || isListening && self.master != nil
            checkpoint.start = reply[0]
            checkpoint.run = run
            checkpoint.lastChanges = checkpoint.lastChanges.filter { $0.key >= reply[0] }
            checkpoint.add(change: reply[1], after: reply[0])
            checkpoint.minimum = max(checkpoint.minimum, reply[2])
            state.checkpoints[namespace] = checkpoint
        }
        // The processes that have checked this start before learn of the minimum with their next read.
        let hasRaised = known.start > 0 && reply[2] > known.minimum
        if hasRaised { try await self.losses.store(minimum: reply[2], in: namespace) }
        return true
    }

    // MARK: - Messages

    private func message(about change: UInt64, after start: UInt64, in namespace: String) -> [UInt8] {
        guard change > 0 else { return [] }
        let changes = [BusMessage.Change.refreshed(key: String(start), version: change)]
        var message = BusMessage(origin: Self.origin, sequence: 1, namespace: namespace, changes: changes)
        message.keyspace = self.losses.keyspace
        return message.encoded
    }

    private func handle(_ event: CacheBusEvent) {
        switch event {
        case .interrupted:
            self.state.withLock { state in
                state.isListening = false
                state.interruptedAt = state.interruptedAt ?? .now
            }
        case .listening:
            let namespaces = self.state.withLock { state in
                state.forgetAfterLongGap()
                state.interruptedAt = nil
                state.isListening = true
                return Array(state.checkpoints.keys)
            }
            for namespace in namespaces { self.catchUp(on: namespace) }
        case .message(let bytes):
            guard self.state.withLock({ !$0.checkpoints.isEmpty }), let message = BusMessage(bytes),
                message.origin == Self.origin, message.concerns(self.losses.keyspace),
                case .refreshed(let key, let change)? = message.changes.first, let start = UInt64(key)
            else { return }
            self.state.withLock { $0.checkpoints[message.namespace]?.add(change: change, after: start) }
        }
    }

    /// Reads the checkpoint after a gap in the messages, so that an idle process also decides about a restart.
    ///
    /// A server takes subscriptions while it still loads its snapshot. Calls of the tier report an outage that lasts.
    private func catchUp(on namespace: String) {
        _ = self.master?.connection.loop.makeFutureWithTask { [weak self] in
            try await Self.pauses.retrying(
                while: { error in
                    (error as? LockError)?.isTemporary == true && self?.state.withLock { $0.isListening } == true
                },
                sleep: { try await Task.sleep(for: $0) },
                { try await self?.decide(about: namespace) }
            )
        }
    }
}
