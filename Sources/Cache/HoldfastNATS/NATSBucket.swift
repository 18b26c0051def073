// SPDX-License-Identifier: Apache-2.0

import HoldfastConnection
import HoldfastCore
import HoldfastKeyValue
import HoldfastRequestClient
import HoldfastSystem
import HoldfastTiers
import Synchronization

/// A key-value bucket of JetStream: the stream `KV_BUCKET`, with the subject `$KV.BUCKET.NAME` for each item.
///
/// The revision of an item is the sequence number of its last message, in decimal digits. Reads go to the leader of
/// the stream, because the faster direct reads can come from a replica that is behind.
final class NATSBucket: KeyValueStore {
    private typealias Request = NATSRequests.Request

    /// What this process knows about the sequence numbers of the stream.
    private struct Progress {
        /// The highest one that it has read or written.
        var sequence: UInt64 = 0
        /// The number of the last connection on which the stream was compared with that.
        var connection = 0
        var rollbacks = 0
    }

    /// The number of messages that a page of a scan looks at, and that it asks for at once.
    private static let messagesPerPage = 512
    private static let messagesPerCall = 32
    /// The server lists names in one reply, for which it sorts them all.
    private static let mostListed = 50_000

    private let configuration: NATSConfiguration
    private let client: RequestClient<NATSRequests>
    /// The start of all subjects.
    private let start: String
    /// Whether messages have times to live of their own, as from server 2.11.
    private let expiresMessages = Mutex(false)
    private let progress = Mutex(Progress())
    private let run = ServerRun()

    var timeResolution: Duration { .milliseconds(1) }
    var rollbacks: Int { self.progress.withLock { $0.rollbacks } }
    var restoredAt: UInt64 { self.run.restoredAt }

    init(_ configuration: NATSConfiguration) throws(CacheError) {
        self.configuration = configuration
        self.start = "$KV.\(configuration.bucket)."
        self.client = RequestClient(of: "NATS", options: try configuration.connectionOptions()) { [run] in
            NATSRequests(configuration, run: run)
        }
    }

    /// Writes the item `clock`, and reads when it was stored.
    func time() async throws -> Duration {
        try await self.open()
        return try await self.writeClock()
    }

    private func writeClock() async throws -> Duration {
        try self.check(await self.send([Request(subject: self.start + "clock", payload: self.run.encoded)])[0])
        guard let time = try await self.readClock()?.storedAt else { throw JetStreamReply.unreadable }
        return time
    }

    private func readClock() async throws -> JetStreamReply.Message? {
        let reply = try await self.send([self.request("MSG.GET", json: self.query(lastOf: "clock"))])[0]
        if reply.error?.isMissingMessage != true { try self.check(reply) }
        return reply.message
    }

    /// Ends the entries that a server has read from its disk.
    private func checkRun(of host: String?) async throws {
        guard let run = self.run.read(try await self.readClock()?.data ?? .init(), of: host) else { return }
        self.run.begin(run, at: UInt64(clamping: try await self.writeClock().nanoseconds / 1000))
        _ = try await self.writeClock()
    }

    func keptSince() async throws -> Duration {
        guard let time = try await self.open().firstTime.flatMap(JetStreamReply.time) else {
            throw JetStreamReply.unreadable
        }
        return time
    }

    func get(_ names: [String]) async throws -> [KeyValueItem] {
        try zip(names, try await self.messages(names.map(self.query(lastOf:)))).map { name, message in
            let item = message.map(self.item) ?? KeyValueItem(name: name)
            guard item.name == name else { throw JetStreamReply.unreadable }
            return item
        }
    }

    func swap(_ swaps: [KeyValueSwap]) async throws -> [Bool] { try await self.publish(swaps).map { $0 != nil } }

    func reserve(_ placeholders: [KeyValueSwap]) async throws -> [KeyValueItem?] {
        zip(placeholders, try await self.publish(placeholders)).map { swap, sequence in
            sequence.map { KeyValueItem(name: swap.item.name, value: swap.value[...], revision: Array("\($0)".utf8)) }
        }
    }

    /// Returns the sequence number of each new message; `nil` if the item has changed.
    private func publish(_ swaps: [KeyValueSwap]) async throws -> [UInt64?] {
        let expires = self.expiresMessages.withLock { $0 }
        let requests = swaps.map { swap in
            let revision = swap.item.revision.map { String(decoding: $0, as: UTF8.self) } ?? "0"
            var headers = ["Nats-Expected-Last-Subject-Sequence: \(revision)"]
            if expires { headers.append("Nats-TTL: \(swap.timeToLive.components.seconds + 1)s") }
            return Request(subject: self.start + swap.item.name, headers: headers, payload: swap.value)
        }
        return try await self.send(requests).map { reply in
            if reply.error?.isConflict == true { return nil }
            try self.check(reply)
            guard let sequence = reply.seq else { throw JetStreamReply.unreadable }
            return sequence
        }
    }

    /// Goes through the messages that the stream had at the first page; the cursor is `NEXT:LAST`.
    func scan(prefix: String, after cursor: String?) async throws -> (items: [KeyValueItem], next: String?) {
        let text = if let cursor { cursor } else { "1:\(try await self.open().lastSequence)" }
        let numbers = text.split(separator: ":", omittingEmptySubsequences: false).map { UInt64($0) }
        guard numbers.count == 2, var next = numbers[0], let last = numbers[1], last < CacheLimits.highestVersion else {
            throw CacheError(.invalidArgument, "the cursor is not a position in the list of keys of the nats tier")
        }
        var items: [KeyValueItem] = []
        var (seen, width) = (0, 1)
        while next <= last, seen < Self.messagesPerPage {
            let queries = (next..<next + UInt64(width)).map { #"{"seq":\#($0),"next_by_subj":">"}"# }
            var found = 0
            for case let message? in try await self.messages(queries) where message.seq >= next && message.seq <= last {
                (next, found) = (message.seq + 1, found + 1)
                if message.subject.hasPrefix(self.start + prefix) { items.append(self.item(message)) }
            }
            if found == 0 { return (items, nil) }
            // Replaced messages leave gaps, across which several queries find the same message.
            (seen, width) = (seen + found, min(2 * found, Self.messagesPerCall))
        }
        return (items, next <= last ? "\(next):\(last)" : nil)
    }

    /// Lists the names that begin with a prefix, which is empty or ends in a dot.
    func names(prefix: String) async throws -> [String] {
        guard try await self.open().subjectCount ?? 0 <= Self.mostListed else {
            throw CacheError(.tierRefused, "the bucket has over \(Self.mostListed) keys; use `holdfast cache stats`")
        }
        let reply = try await self.send([
            self.request("INFO", json: #"{"subjects_filter":"\#(self.start)\#(prefix)>"}"#)
        ])[0]
        try self.check(reply)
        return reply.state?.subjects?.keys.map { String($0.dropFirst(self.start.count)) } ?? []
    }

    // MARK: - Messages

    private func query(lastOf name: String) -> String { #"{"last_by_subj":"\#(self.start)\#(name)"}"# }

    private func item(_ message: JetStreamReply.Message) -> KeyValueItem {
        KeyValueItem(
            name: String(message.subject.dropFirst(self.start.count)),
            value: message.data.map { ArraySlice($0) } ?? [],
            revision: Array("\(message.seq)".utf8)
        )
    }

    /// Reads messages, and opens the bucket again if the servers have lost it or may have been restarted.
    private func messages(_ queries: [String]) async throws -> [JetStreamReply.Message?] {
        let requests = queries.map { self.request("MSG.GET", json: $0) }
        var replies = try await self.send(requests)
        let isChecked = self.progress.withLock { $0.connection } == self.client.connections
        if !isChecked || replies.contains(where: { $0.error?.isMissingStream == true }) {
            try await self.open()
            replies = try await self.send(requests)
        }
        return try replies.map { reply in
            if reply.error?.isMissingMessage == true { return nil }
            try self.check(reply)
            guard let message = reply.message else { throw JetStreamReply.unreadable }
            return message
        }
    }

    // MARK: - The stream

    /// Creates the bucket if it is missing, and checks its settings and that it has not lost its last messages.
    @discardableResult
    private func open() async throws -> JetStreamReply.State {
        let bucket = self.configuration.bucket
        let before = self.progress.withLock { $0 }
        var reply = try await self.send([self.request("INFO")])[0]
        let connection = self.client.connections
        if reply.error?.isMissingStream == true {
            guard self.configuration.createsBucket else {
                throw CacheError(
                    .tierRefused,
                    "NATS has no bucket \(bucket); check ?bucket=, or create it with a service or `cache set`"
                )
            }
            reply = try await self.send([self.request("CREATE", json: self.settings)])[0]
            if reply.error?.isExistingStream == true { reply = try await self.send([self.request("INFO")])[0] }
        }
        try self.check(reply)
        guard let settings = reply.config, let state = reply.state else { throw JetStreamReply.unreadable }
        if let age = settings.maximumAge, age > 0, .nanoseconds(age) < CacheLimits.tombstoneTTL {
            throw CacheError(
                .tierRefused,
                "the bucket \(bucket) keeps items for \(Duration.nanoseconds(age).brief), and removals must be "
                    + "remembered for \(CacheLimits.tombstoneTTL.brief); raise its TTL"
            )
        }
        if settings.isOnOneDisk { try await self.checkRun(of: reply.cluster?.leader) }
        // With a history, the end of a message would bring back the one before.
        self.expiresMessages.withLock { $0 = settings.allowsTimeToLive == true && settings.history == 1 }
        self.progress.withLock { progress in
            progress.connection = connection
            guard state.lastSequence < before.sequence, progress.rollbacks == before.rollbacks else { return }
            (progress.sequence, progress.rollbacks) = (state.lastSequence, progress.rollbacks + 1)
        }
        return state
    }

    /// The settings of a new stream; servers before 2.11 ignore the last one.
    private var settings: String {
        """
        {"name":"KV_\(self.configuration.bucket)","subjects":["\(self.start)>"],"discard":"old",\
        "storage":"\(self.configuration.storesOnDisk ? "file" : "memory")",\
        "max_bytes":\(self.configuration.bucketSize),"num_replicas":\(self.configuration.replicas),\
        "max_age":\(CacheLimits.markLife.nanoseconds),"max_msgs_per_subject":1,"allow_rollup_hdrs":true,\
        "deny_delete":true,"allow_direct":true,"allow_msg_ttl":true}
        """
    }

    private func request(_ operation: String, json: String = "") -> Request {
        Request(subject: "$JS.API.STREAM.\(operation).KV_\(self.configuration.bucket)", payload: Array(json.utf8))
    }

    private func send(_ requests: [Request]) async throws -> [JetStreamReply] {
        let replies = try await self.client.send(requests).map { try JetStreamReply($0) }
        let highest = replies.lazy.compactMap { $0.seq ?? $0.message?.seq }.max() ?? 0
        self.progress.withLock { $0.sequence = max($0.sequence, highest) }
        return replies
    }

    private func check(_ reply: JetStreamReply) throws(CacheError) {
        if let failure = reply.error { throw failure.error(about: self.configuration.bucket) }
    }
}
