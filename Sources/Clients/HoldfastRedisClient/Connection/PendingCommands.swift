// SPDX-License-Identifier: Apache-2.0

import DequeModule
package import NIOCore

/// A command for one server.
package enum CommandRequest: Sendable {
    /// Writes exactly one command; called at most once, on the thread that sends it.
    case command(@Sendable (inout CommandEncoder) -> Void)
    /// A call of a script that can be combined with others into one command.
    case call(ScriptCall)

    /// Returns a command whose parts are strings.
    package static func strings(_ parts: [String]) -> Self { .command { $0.command(parts) } }
}

/// The commands that callers have submitted and the event loop has not taken yet.
///
/// The type is a pure value without side effects. Callers hold its lock only while they append to a list, because the
/// event loop encodes the commands.
package struct CommandInbox<Promise: Sendable>: Sendable {
    /// A command with its promise and deadline.
    package struct QueuedCommand: Sendable {
        package let promise: Promise
        let deadline: NIODeadline
        let request: CommandRequest

        /// Creates a queued command.
        package init(_ request: CommandRequest, for promise: Promise, by deadline: NIODeadline) {
            (self.request, self.promise, self.deadline) = (request, promise, deadline)
        }
    }

    /// The next step for the caller after submitting commands.
    package enum Submission: Sendable, Hashable {
        /// None: the commands will be sent with a scheduled batch.
        case queued
        /// The caller must schedule a batch.
        case scheduleBatch
        /// A batch is scheduled, and is large enough to be sent at once.
        case batchIsFull
        /// The commands were not added, because too many are unanswered.
        case full
        /// The commands were not added, because the inbox is closed.
        case closed
    }

    /// The number of commands in a full batch, which is about one packet.
    ///
    /// The server would be idle during larger batches, and smaller ones need more system calls.
    private static var fullBatch: Int { 12 }

    private var queued: [QueuedCommand] = []
    /// The number of unanswered commands that the event loop has taken.
    private var taken = 0
    private var isBatchScheduled = false
    private var isClosed = false
    private let capacity: Int

    /// Creates an empty inbox.
    ///
    /// - Parameter capacity: The maximum number of unanswered commands.
    package init(capacity: Int) { self.capacity = capacity }

    /// Whether the inbox contains commands.
    package var hasCommands: Bool { !self.queued.isEmpty }

    /// Adds all commands or none, with no others in between.
    package mutating func put(_ commands: some Collection<QueuedCommand>) -> Submission {
        guard !self.isClosed else { return .closed }
        guard self.taken + self.queued.count + commands.count <= self.capacity else { return .full }
        if self.queued.isEmpty { self.queued.reserveCapacity(Self.fullBatch) }
        self.queued += commands
        guard !self.isBatchScheduled else { return self.queued.count >= Self.fullBatch ? .batchIsFull : .queued }
        self.isBatchScheduled = true
        return .scheduleBatch
    }

    /// Removes and returns all commands for the scheduled batch; later ones schedule another batch.
    package mutating func take() -> [QueuedCommand] {
        defer { self.queued = [] }
        self.isBatchScheduled = false
        self.taken += self.queued.count
        return self.queued
    }

    /// Records that some of the taken commands were answered or have failed.
    package mutating func settled(_ count: Int) { self.taken -= count }

    /// Closes the inbox, which then accepts no more commands.
    ///
    /// - Returns: The promises of the commands that were still in it.
    package mutating func close() -> [Promise] {
        defer { self.queued = [] }
        self.isClosed = true
        return self.queued.map(\.promise)
    }
}

/// The commands that wait to be sent, and those that wait for their replies.
///
/// The type is a pure value without side effects. Redis replies in the order of the commands. Therefore both queues are
/// first in, first out, and one buffer contains the bytes of unsent commands in the same order. If a command times out
/// after it was sent, the connection is closed. Skipping its reply could assign later replies to the wrong callers
/// (CVE-2023-28858).
package struct PendingCommands<Promise: Sendable>: Sendable {
    /// The callers that a reply belongs to.
    package enum Recipient: Sendable {
        /// One caller.
        case one(Promise)
        /// Several callers; each gets one element of the array.
        case several([Promise])

        /// The promises of the callers.
        package var promises: [Promise] {
            switch self {
            case .one(let promise): [promise]
            case .several(let promises): promises
            }
        }

        /// The number of callers.
        package var count: Int {
            switch self {
            case .one: 1
            case .several(let promises): promises.count
            }
        }
    }

    private struct Slot: Sendable {
        let recipient: Recipient
        let deadline: NIODeadline
        let length: Int
    }

    /// The capacity for a batch of about 16 commands, so that the buffer rarely grows.
    private static var batchCapacity: Int { 4096 }

    /// The maximum number of calls in one command.
    ///
    /// Such a command takes the server 0.3 ms, or 2 ms if all requests have to wait.
    private static var largestGroup: Int { 32 }

    private var unsent: Deque<Slot> = []
    private var sent: Deque<Slot> = []
    /// The names, lengths and times of the commands in ``sent``, if commands are measured.
    private var measured: Deque<SentCommand> = []
    /// Whether to remember these.
    private let measures: Bool
    private var encoder = CommandEncoder(ByteBuffer())
    /// Script calls that are combined into one command for each script when they are sent, or when another command
    /// follows.
    private var groups: [ScriptBatch<Promise>] = []
    private var isClosed = false
    /// Whether calls of one script can be combined into one command, which requires that one server has all keys.
    package var joinsCalls = true
    /// The number of script calls since the last batch.
    private var calls = 0
    /// The deadline of the current timer, and the earliest deadline that was added since then.
    private var watched: NIODeadline?
    private var unwatched: NIODeadline?

    /// Creates a state without commands.
    ///
    /// - Parameter measures: Whether ``takeMeasured(_:)`` returns what was sent.
    package init(measuring measures: Bool = false) { self.measures = measures }

    /// The number of expected replies.
    package var awaited: Int { self.sent.count }
    /// Whether commands wait to be sent.
    package var hasUnsent: Bool { !self.unsent.isEmpty || self.groups.contains { !$0.promises.isEmpty } }

    /// Adds a command, unless the state is closed.
    ///
    /// Calls of one script are combined into one command when they are sent, or when another kind of command follows.
    /// This can change the order of calls of different scripts, but none overtakes a script that goes first.
    ///
    /// - Returns: Whether the command was added.
    package mutating func add(_ request: CommandRequest, for promise: Promise, by deadline: NIODeadline) -> Bool {
        guard !self.isClosed else { return false }
        self.unwatched = min(self.unwatched ?? deadline, deadline)
        switch request {
        case .command(let encode):
            self.closeGroups()
            let before = self.encoder.buffer.writerIndex
            encode(&self.encoder)
            self.append(.one(promise), by: deadline, since: before)
        case .call(let call):
            let known = self.groups.firstIndex { $0.script === call.script }
            let index = known ?? self.groups.count { $0.script.goesFirst || !call.script.goesFirst }
            if known == nil {
                self.groups.insert(ScriptBatch(of: call.script, deadline: deadline), at: index)
            }
            self.groups[index].add(call, promise: promise, deadline: deadline)
            self.calls += 1
            if !self.joinsCalls || self.groups[index].promises.count >= Self.largestGroup { self.closeGroups() }
        }
        return true
    }

    private mutating func append(_ recipient: Recipient, by deadline: NIODeadline, since before: Int) {
        let length = self.encoder.buffer.writerIndex - before
        self.unsent.append(Slot(recipient: recipient, deadline: deadline, length: length))
    }

    /// Combines the calls so far into commands.
    private mutating func closeGroups() {
        for index in self.groups.indices where !self.groups[index].promises.isEmpty { self.close(index) }
    }

    private mutating func close(_ index: Int) {
        let before = self.encoder.buffer.writerIndex
        let recipient = self.groups[index].write(to: &self.encoder)
        self.append(recipient, by: self.groups[index].deadline, since: before)
    }

    /// Whether the next batch contains calls that could be combined if one server has all keys.
    package var couldJoin: Bool { !self.joinsCalls && self.calls > 1 }

    /// Returns the bytes of all unsent commands, and marks these as sent.
    ///
    /// - Parameter now: The current time.
    /// - Returns: The bytes, or `nil` if there are no commands.
    package mutating func takeBatch(at now: NIODeadline = .uptimeNanoseconds(0)) -> ByteBuffer? {
        self.closeGroups()
        self.calls = 0
        guard !self.unsent.isEmpty else { return nil }
        let bytes = self.encoder.buffer
        if self.measures { self.measureUnsent(in: bytes, at: now) }
        self.encoder = CommandEncoder(ByteBuffer())
        self.encoder.buffer.reserveCapacity(Self.batchCapacity)
        if self.sent.isEmpty {
            swap(&self.sent, &self.unsent)
        } else {
            self.sent.append(contentsOf: self.unsent)
            self.unsent.removeAll(keepingCapacity: true)
        }
        return bytes
    }

    private mutating func measureUnsent(in bytes: ByteBuffer, at now: NIODeadline) {
        var index = bytes.readerIndex
        for slot in self.unsent {
            self.measured.append(SentCommand(in: bytes, at: index, length: slot.length, sentAt: now))
            index += slot.length
        }
    }

    /// Returns the commands of the next replies; none if commands are not measured.
    package mutating func takeMeasured(_ count: Int) -> [SentCommand] {
        guard self.measures, count <= self.measured.count else { return [] }
        defer { self.measured.removeFirst(count) }
        return Array(self.measured.prefix(count))
    }

    /// Returns the callers of the next replies; `nil` if there are more replies than commands.
    package mutating func answered(_ count: Int) -> [Recipient]? {
        guard count <= self.sent.count else { return nil }
        var recipients: [Recipient] = []
        recipients.reserveCapacity(count)
        for _ in 0..<count {
            guard let slot = self.sent.popFirst() else { break }
            recipients.append(slot.recipient)
        }
        return recipients
    }

    /// Returns the deadline for a new timer; `nil` if the current timer is early enough.
    package mutating func deadlineToWatch() -> NIODeadline? {
        guard let deadline = self.unwatched else { return nil }
        self.unwatched = nil
        if let watched = self.watched, watched <= deadline { return nil }
        self.watched = deadline
        return deadline
    }

    /// Records that the timer for a deadline has fired.
    ///
    /// - Returns: The deadline for the next timer; `nil` if no command waits or another timer is set.
    package mutating func watchAfter(_ fired: NIODeadline) -> NIODeadline? {
        guard self.watched == fired else { return nil }
        self.closeGroups()
        // Deadlines can be out of order, because a repeated command keeps its first one.
        let sent = self.sent.lazy.map(\.deadline).min()
        let unsent = self.unsent.lazy.map(\.deadline).min()
        self.watched = sent.flatMap { sent in unsent.map { min(sent, $0) } } ?? sent ?? unsent
        self.unwatched = nil
        return self.watched
    }

    /// Returns whether a sent command has exceeded its deadline, so that the connection must be closed.
    package func isOverdue(at now: NIODeadline) -> Bool { self.sent.contains { $0.deadline <= now } }

    /// Removes the unsent commands that have exceeded their deadlines.
    ///
    /// Calls that are combined into one command expire with the first of them. Nothing was sent, so the others can try
    /// again.
    package mutating func expireUnsent(at now: NIODeadline) -> [Promise] {
        self.closeGroups()
        guard self.unsent.contains(where: { $0.deadline <= now }) else { return [] }
        var expired: [Promise] = []
        var kept: Deque<Slot> = []
        var bytes = self.encoder.buffer
        var left = ByteBuffer()
        for slot in self.unsent {
            if slot.deadline <= now {
                expired += slot.recipient.promises
                bytes.moveReaderIndex(forwardBy: slot.length)
            } else {
                kept.append(slot)
                if var part = bytes.readSlice(length: slot.length) { left.writeBuffer(&part) }
            }
        }
        self.unsent = kept
        self.encoder = CommandEncoder(left)
        return expired
    }

    /// Removes the commands whose replies were lost with the connection.
    package mutating func connectionLost() -> [Promise] {
        defer {
            self.sent.removeAll()
            self.measured.removeAll()
        }
        return self.sent.flatMap(\.recipient.promises)
    }

    /// Removes all commands.
    package mutating func failAll() -> [Promise] {
        self.closeGroups()
        let promises = self.sent.flatMap(\.recipient.promises) + self.unsent.flatMap(\.recipient.promises)
        self.sent.removeAll()
        self.measured.removeAll()
        self.unsent.removeAll()
        self.encoder = CommandEncoder(ByteBuffer())
        return promises
    }

    /// Removes all commands, and accepts no more.
    package mutating func close() -> [Promise] {
        self.isClosed = true
        return self.failAll()
    }
}
