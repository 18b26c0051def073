// SPDX-License-Identifier: Apache-2.0

public import HoldfastCore
package import HoldfastSQLiteClient
public import HoldfastTiers
import Synchronization

/// A bus for all processes of a machine, in the directory of a ``FileCacheTier``.
///
/// The bus keeps its messages for a minute, so that none is lost when a process is slow or a signal is dropped. A message
/// reaches other processes within about a millisecond, or within a second if they cannot be signalled.
public final class FileCacheBus: CacheBus {
    /// How long messages are kept.
    private static let retention: Duration = .seconds(60)
    /// How often to look for messages without a signal.
    private static let interval: Duration = .seconds(1)
    /// After how many failures in a row the bus stops listening, and reports the error.
    private static let toleratedFailures = 3
    /// How many messages are read at once, and how many old ones are removed with each new one.
    private static let batch = 64
    /// The datagram that announces a message.
    ///
    /// Older programs ignore one with other bytes.
    private static let wakeUp: [UInt8] = [6] + repeatElement(0, count: 24)

    private struct State {
        var socket: SignalSocket?
        var onSignal: AsyncStream<Void>.Continuation?
    }

    /// The last message that was read.
    private struct Position: Sendable {
        /// The database file, because each one numbers its messages from 1.
        let file: FileIdentity?
        let number: Int64
    }

    /// The result of one read of the messages.
    private struct PollResult: Sendable {
        var messages: [[UInt8]] = []
        var last: Position
        /// Whether there may be more.
        var isComplete = true
        /// Whether messages were removed before they were read.
        var hasGap = false
    }

    private let database: CacheDatabase
    private let host: HostSystem
    private let subscribers = BusSubscribers()
    private let state = Mutex(State())

    /// Creates a bus without opening any file.
    ///
    /// - Parameter directory: The directory, that of the tier.
    /// - Throws: `CacheError` with code `invalidArgument` if it is empty.
    public convenience init(directory: String) throws(CacheError) {
        try self.init(directory: directory, time: FileCacheTime())
    }

    /// Creates a bus with a clock and a system that a test can change.
    package init(directory: String, time: FileCacheTime, host: HostSystem = .current) throws(CacheError) {
        try FileCacheConfiguration(directory: directory).check()
        self.host = host
        self.database = CacheDatabase(directory: directory, time: time, host: host)
    }

    /// Delivers messages until the task is cancelled; see ``CacheBus/run()``.
    ///
    /// - Throws: `CacheError` if the directory cannot be used. The bus can be run again then.
    public func run() async throws {
        let (signals, onSignal) = AsyncStream.makeStream(of: Void.self, bufferingPolicy: .bufferingNewest(1))
        self.state.withLock { $0.onSignal = onSignal }
        defer {
            self.state.withLock { $0.onSignal = nil }
            self.subscribers.tell(.interrupted)
        }
        try await withThrowingTaskGroup(of: Void.self) { group in
            group.addTask {
                while !Task.isCancelled {
                    onSignal.yield()
                    try? await Task.sleep(for: Self.interval)
                }
            }
            var last: Position?
            var failures = 0
            for await _ in signals {
                do {
                    // The socket is beside the database, which this creates again if the directory was deleted.
                    if self.state.withLock({ $0.socket })?.isReachable != true { try await self.database.read { _ in } }
                    try self.openSocket()
                    last = try await self.deliver(after: last)
                    failures = 0
                } catch let error as CacheError where error.code != .tierRefused {
                    // After a short failure the messages are still there, and nobody has to know.
                    failures += 1
                    guard failures < Self.toleratedFailures else { throw error }
                }
            }
            group.cancelAll()
        }
    }

    /// Sends a message to all subscribers; see ``CacheBus/publish(_:)``.
    ///
    /// - Parameter message: The message, at most `CacheLimits.maximumMessage` bytes.
    /// - Throws: `CacheError`; then nobody receives it.
    public func publish(_ message: [UInt8]) async throws {
        try CacheLimits.check(message: message)
        try await self.database.withRoom { try await self.store(message) }
        // Subscribers that get no signal look for messages themselves, but later.
        guard let socket = try? self.openSocket() else { return }
        for channel in socket.channels { socket.send(Self.wakeUp, to: channel) }
    }

    private func store(_ message: [UInt8]) async throws {
        let retention = Self.retention.nanoseconds
        try await self.database.change { transaction in
            try transaction.database.run(
                """
                DELETE FROM messages WHERE id IN
                (SELECT id FROM (SELECT id, sent FROM messages ORDER BY id LIMIT \(Self.batch)) WHERE sent <= ?)
                """,
                binding: [transaction.now - retention]
            )
            try transaction.database.run(
                "INSERT INTO messages (body, sent) VALUES (?, ?)",
                binding: [message, transaction.now]
            )
        }
    }

    /// Subscribes to messages; see ``CacheBus/subscribe(_:)``.
    ///
    /// - Parameter onEvent: Called by the task that runs the bus.
    /// - Returns: The subscription, which can be cancelled.
    public func subscribe(_ onEvent: @escaping @Sendable (CacheBusEvent) -> Void) -> SignalSubscription {
        let subscription = self.subscribers.add(onEvent)
        self.state.withLock { $0.onSignal }?.yield()
        return subscription
    }

    // MARK: - Delivery

    /// Delivers all messages after one, and returns the last.
    private func deliver(after last: Position?) async throws -> Position {
        var position = last
        while true {
            let start = position
            let result = try await self.database.read { try Self.poll($0, after: start) }
            if last != nil, result.hasGap { self.subscribers.tell(.interrupted) }
            for message in result.messages { self.subscribers.tell(.message(message)) }
            position = result.last
            if result.isComplete {
                self.subscribers.welcome(everybody: last == nil || result.hasGap)
                return result.last
            }
        }
    }

    /// Reads the messages after one; without one, only the number of the last.
    private static func poll(_ transaction: CacheTransaction, after position: Position?) throws -> PollResult {
        let database = transaction.database
        let end = try database.integer("SELECT seq FROM sqlite_sequence WHERE name = 'messages'") ?? 0
        let newest = Position(file: transaction.file, number: end)
        guard let start = position?.number, start <= end, position?.file == transaction.file else {
            return PollResult(last: newest, hasGap: position != nil)
        }
        guard start < end else { return PollResult(last: newest) }
        let found = try database.rows(
            "SELECT id, body FROM messages WHERE id > ? ORDER BY id LIMIT \(Self.batch)",
            binding: [start]
        ) { (id: $0.integer(0), body: $0.optionalBytes(1) ?? []) }
        guard let first = found.first, let last = found.last, first.id == start + 1 else {
            return PollResult(last: newest, hasGap: true)
        }
        let reached = Position(file: transaction.file, number: last.id)
        return PollResult(messages: found.map(\.body), last: reached, isComplete: last.id >= end)
    }

    // MARK: - Signals

    /// Opens the socket that receives signals, and opens it again if somebody has deleted it.
    @discardableResult
    private func openSocket() throws(CacheError) -> SignalSocket {
        let socket = self.state.withLock { $0.socket }
        if let socket, socket.isReachable { return socket }
        let path = self.database.path ?? ""
        var generator = SystemRandomNumberGenerator()
        let name = Hex.text(of: generator.next())
        do throws(LockError) {
            let new = try SignalSocket(database: path, name: name, host: self.host) { [weak self] _ in
                _ = self?.state.withLock { $0.onSignal }?.yield()
            }
            self.state.withLock { $0.socket = new }
            return new
        } catch {
            throw FileCacheFailure.error(error, path: path)
        }
    }
}
