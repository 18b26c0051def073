// SPDX-License-Identifier: Apache-2.0

import HoldfastCore
import HoldfastSystem
import NIOCore
import Synchronization

/// Asks Sentinels for the master, and subscribes to their messages about failovers.
///
/// See "Redis Sentinel client spec" in the Redis documentation. The rule that the reply with the highest configuration
/// epoch is valid comes from "High availability with Redis Sentinel".
final class SentinelClient: Sendable {
    /// The error if no Sentinel knows the master.
    struct Unknown: Error, CustomStringConvertible {
        let description: String
    }

    /// The interval at which Sentinels are asked even if they send no messages.
    private static let interval: TimeAmount = .seconds(1)

    private struct State {
        var current: RedisAddress?
        var onFind: (@Sendable (RedisAddress) -> Void)?
        /// The last address that a Sentinel announced.
        var announced: RedisAddress?
        /// The callers that wait for the next poll; `nil` while none is running.
        var nextPoll: [CheckedContinuation<RedisAddress?, Never>]?
        /// How many replicas the Sentinels reported last.
        var replicas = 0
        var isWatching = false
        var isClosed = false
    }

    private let sentinels: RedisSentinels
    private let timeout: Duration
    private let loop: any EventLoop
    private let connections: [CommandConnection]
    private let subscriptions: [Subscription]
    private let state = Mutex(State())
    private let reachedQuorum = Atomic(true)

    init(_ sentinels: RedisSentinels, for configuration: RedisConfiguration, loop: any EventLoop) throws(LockError) {
        self.sentinels = sentinels
        self.timeout = configuration.timeout
        self.loop = loop
        var connections: [CommandConnection] = []
        var subscriptions: [Subscription] = []
        let owner = WeakReference<SentinelClient>()
        for address in sentinels.addresses {
            var own = RedisConfiguration(host: address.host, port: address.port)
            own.user = sentinels.user
            own.password = sentinels.password
            own.tls = configuration.tls
            own.timeout = configuration.timeout
            own.keepAlive = configuration.keepAlive
            own.clientName = configuration.clientName
            // A Sentinel stores no keys.
            own.allowsEviction = true
            own.isSentinel = true
            let connector = try Connector(own, loop: loop)
            connections.append(CommandConnection(connector, failsFast: true))
            subscriptions.append(
                Subscription(connector, channel: "+switch-master") { event in
                    guard let sentinelClient = owner.value else { return }
                    switch event {
                    case .message(let payload): sentinelClient.heard(payload)
                    case .interrupted: sentinelClient.refresh()
                    case .began, .rearranged, .changed, .lost: break
                    }
                }
            )
        }
        self.connections = connections
        self.subscriptions = subscriptions
        owner.set(self)
    }

    /// Sets a handler that is called each time the Sentinels report the master, even if it is the same.
    ///
    /// One of several connections can learn of a new master before the others.
    func watch(_ onFind: @escaping @Sendable (RedisAddress) -> Void) { self.state.withLock { $0.onFind = onFind } }

    /// The last reported address of the master.
    var found: RedisAddress? { self.state.withLock { $0.current } }

    /// Whether most Sentinels named a master when they were asked last, which happens every second.
    var hasQuorum: Bool { self.reachedQuorum.load(ordering: .relaxed) }

    /// How many replicas of the master the Sentinels could promote.
    var replicas: Int { self.state.withLock { $0.replicas } }

    /// Returns the master as soon as most Sentinels have named it; `nil` if too few do.
    func askQuorum() async -> RedisAddress? {
        await withCheckedContinuation { continuation in
            self.ask { report, answers in continuation.resume(returning: self.master(by: report, of: answers)) }
        }
    }

    private func isQuorum(_ answers: [SentinelAnswer]) -> Bool {
        answers.count { $0.report != nil } > self.connections.count / 2
    }

    /// Returns the master of a report if most Sentinels have answered, and moves the connections there.
    private func master(by report: MasterReport?, of answers: [SentinelAnswer]) -> RedisAddress? {
        guard let report, self.isQuorum(answers) else { return nil }
        if report.address != self.found { self.note(report.address) }
        return report.address
    }

    private func startWatching() {
        let isNew = self.state.withLock { state in
            defer { state.isWatching = true }
            return !state.isWatching
        }
        guard isNew else { return }
        for subscription in self.subscriptions { subscription.start() }
        self.refreshLater()
    }

    func close() {
        self.state.withLock { $0.isClosed = true }
        for connection in self.connections { connection.close() }
        for subscription in self.subscriptions { subscription.close() }
    }

    /// Asks all Sentinels at the same time for the master, and starts to watch for failovers at the first call.
    func find() -> EventLoopFuture<RedisAddress> {
        self.startWatching()
        let promise = self.loop.makePromise(of: RedisAddress.self)
        self.ask { report, answers in
            guard let report else {
                return promise.fail(
                    Unknown(description: SentinelAnswer.sentence(answers, name: self.sentinels.name))
                )
            }
            promise.succeed(report.address)
            self.note(report.address)
        }
        return promise.futureResult
    }

    /// Returns the master by the answers of all Sentinels that can be reached; `nil` unless most of them name one.
    ///
    /// They are asked after the call has begun. Callers that arrive during one poll share the next one.
    func poll() async -> RedisAddress? {
        await withCheckedContinuation { continuation in
            let isRunning = self.state.withLock { state in
                defer { state.nextPoll?.append(continuation) }
                guard state.nextPoll == nil else { return true }
                state.nextPoll = []
                return false
            }
            if !isRunning { self.runPoll() }
        }
    }

    private func runPoll() {
        let callers = self.state.withLock { state in
            let callers = state.nextPoll ?? []
            state.nextPoll = callers.isEmpty ? nil : []
            return callers
        }
        guard !callers.isEmpty else { return }
        // One Sentinel knows of a failover before the others, and another process may have heard it from that one.
        self.ask(awaitingAll: true) { report, answers in
            let address = self.master(by: report, of: answers)
            for caller in callers { caller.resume(returning: address) }
            self.loop.execute { self.runPoll() }
        }
    }

    private func ask(awaitingAll: Bool = false, _ done: @escaping @Sendable (MasterReport?, [SentinelAnswer]) -> Void) {
        let name = self.sentinels.name
        let command = RedisCommand<MasterReport?> { encoder, _ in
            encoder.command(["SENTINEL", "MASTER", name])
        } read: { answer throws(LockError) in
            MasterReport(answer.reply)
        }
        let announced = self.state.withLock { $0.announced }
        let collector = AnswerCollector(count: self.connections.count, announced: announced, awaitsAll: awaitingAll) {
            report,
            answers in
            self.reachedQuorum.store(self.isQuorum(answers), ordering: .relaxed)
            if let report { self.state.withLock { $0.replicas = report.replicas } }
            done(report, answers)
        }
        // A caller can wait for the rest of one poll and for the next one.
        let deadline = NIODeadline.now() + .nanoseconds(self.timeout.nanoseconds / (awaitingAll ? 2 : 1))
        for (index, connection) in self.connections.enumerated() {
            connection.run(command, by: deadline) { collector.put(SentinelAnswer($0), at: index) }
        }
    }

    /// Asks for the current master.
    private func refresh() {
        self.ask { report, _ in
            guard let report, self.found != nil else { return }
            self.note(report.address)
        }
    }

    private func note(_ address: RedisAddress) {
        let onFind = self.state.withLock { state in
            state.current = address
            return state.onFind
        }
        onFind?(address)
    }

    private func refreshLater() {
        self.loop.scheduleTask(in: Self.interval) { [weak self] in
            guard let self, !self.state.withLock({ $0.isClosed }) else { return }
            self.refresh()
            self.refreshLater()
        }
    }

    /// Handles a message `name old-host old-port new-host new-port`.
    private func heard(_ payload: [UInt8]) {
        let words = String(decoding: payload, as: UTF8.self).split(separator: " ")
        guard words.count == 5, words[0] == self.sentinels.name, let port = Int(words[4]) else { return }
        self.state.withLock { $0.announced = RedisAddress(host: String(words[3]), port: port) }
        self.refresh()
    }

    /// Collects answers until they are sufficient.
    private final class AnswerCollector: Sendable {
        typealias Done = @Sendable (MasterReport?, [SentinelAnswer]) -> Void

        private struct Outcome {
            let choice: MasterReport?
            let answers: [SentinelAnswer]
            let done: Done
        }

        private struct State {
            var answers: [SentinelAnswer?]
            var done: Done?
        }

        private let state: Mutex<State>
        private let announced: RedisAddress?
        private let awaitsAll: Bool

        init(count: Int, announced: RedisAddress?, awaitsAll: Bool, done: @escaping Done) {
            (self.announced, self.awaitsAll) = (announced, awaitsAll)
            self.state = Mutex(State(answers: Array(repeating: nil, count: count), done: done))
        }

        func put(_ answer: SentinelAnswer, at index: Int) {
            let outcome = self.state.withLock { state -> Outcome? in
                state.answers[index] = answer
                if self.awaitsAll, state.answers.contains(nil) { return nil }
                let reports = state.answers.map { answer -> MasterReport?? in answer.map(\.report) }
                guard let done = state.done, let choice = MasterReport.choice(reports, announced: self.announced) else {
                    return nil
                }
                state.done = nil
                return Outcome(choice: choice, answers: state.answers.compactMap(\.self), done: done)
            }
            if let outcome { outcome.done(outcome.choice, outcome.answers) }
        }
    }
}
