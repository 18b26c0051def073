// SPDX-License-Identifier: Apache-2.0

import DequeModule
package import NIOCore

/// Commands that are sent together on one connection, with no others in between.
package struct CommandBatch: Sendable {
    let forms: [ReplyParser.Form]
    let bytes: ByteBuffer
    /// When the answers must have arrived.
    let deadline: NIODeadline
    /// The only process that may get the commands; `nil` for any.
    let process: MemcachedProcess?

    /// Encodes commands.
    ///
    /// - Parameters:
    ///   - commands: The commands, at least one.
    ///   - deadline: When the answers must have arrived.
    ///   - process: The only process that may get the commands; `nil` for any.
    package init(_ commands: [MemcachedCommand], by deadline: NIODeadline, only process: MemcachedProcess? = nil) {
        self.process = process
        var bytes = ByteBuffer()
        for command in commands { command.encode(into: &bytes) }
        self.forms = commands.map(\.form)
        self.bytes = bytes
        self.deadline = deadline
    }
}

extension MemcachedCommand {
    /// The form of the answer.
    fileprivate var form: ReplyParser.Form {
        switch self {
        case .get, .set, .delete, .noOperation: .meta
        case .version: .version
        case .statistics: .statistics
        case .listKeys(let receive): .keys(receive)
        case .login: .login
        }
    }
}

/// The state of one connection: the greeting, and the commands that wait for their answers.
///
/// The type is a value without side effects. A server answers in the order of the commands. If an answer does not arrive
/// in time, the connection is closed, because skipping it could assign later answers to the wrong callers.
package struct CommandPipeline<Promise: Sendable>: Sendable {
    /// What happened on the connection.
    package enum Event: Sendable {
        /// It was opened.
        case connected
        /// Bytes arrived.
        case received(ByteBuffer)
        /// Commands were added, and can be sent now.
        case flush
        /// Time has passed.
        case time(NIODeadline)
        /// It was lost, or could not be opened.
        case lost(MemcachedError)
    }

    /// What the owner of the connection must do, in order.
    package enum Effect: Sendable {
        /// Send bytes.
        case write(ByteBuffer)
        /// Pass answers, or an error, to a caller.
        case resume(Promise, Result<MemcachedAnswer, MemcachedError>)
        /// The server accepts commands.
        case ready
        /// Close the connection, and report its loss.
        case close(MemcachedError)
    }

    private struct Pending: Sendable {
        let batch: CommandBatch
        let promise: Promise
        var replies: [MemcachedReply] = []
    }

    private enum Phase: Sendable {
        case closed
        case greeting([ReplyParser.Form], replies: [MemcachedReply])
        case ready(MemcachedProcess)
    }

    /// The size up to which commands are copied into one packet, in bytes.
    private static var packet: Int { 16 * 1024 }

    private let greeting: [MemcachedCommand]
    private let maximumValue: Int
    private var phase = Phase.closed
    private var parser: ReplyParser
    private var queued: Deque<Pending> = []
    private var sent: Deque<Pending> = []

    /// Creates the state of a connection that is not open.
    ///
    /// - Parameters:
    ///   - login: The user and the password; `nil` for none.
    ///   - maximumValue: The maximum size of a value, in bytes.
    package init(login: (user: String, password: String)? = nil, maximumValue: Int) {
        self.greeting =
            (login.map { [.login(user: $0.user, password: $0.password)] } ?? []) + [.version, .statistics("")]
        self.maximumValue = maximumValue
        self.parser = ReplyParser(maximumValue: maximumValue)
    }

    /// The number of callers that wait.
    package var count: Int { self.queued.count + self.sent.count }

    /// The time at which the next caller has waited too long; `nil` if nobody waits.
    package var deadline: NIODeadline? { (self.sent.first ?? self.queued.first)?.batch.deadline }

    /// Adds commands, which are sent at the next ``Event/flush``, or when the server accepts commands.
    ///
    /// - Parameters:
    ///   - batch: The commands. Its deadline is not earlier than those before.
    ///   - promise: Who gets the answers.
    package mutating func add(_ batch: CommandBatch, for promise: Promise) {
        self.queued.append(Pending(batch: batch, promise: promise))
    }

    /// Processes an event.
    ///
    /// - Parameter event: The event.
    /// - Returns: What to do, in order.
    package mutating func handle(_ event: Event) -> [Effect] {
        switch event {
        case .connected:
            self.parser = ReplyParser(maximumValue: self.maximumValue)
            let batch = CommandBatch(self.greeting, by: .distantFuture)
            self.phase = .greeting(batch.forms, replies: [])
            return [.write(batch.bytes)]
        case .received(let bytes):
            self.parser.append(bytes)
            var effects: [Effect] = []
            do throws(MemcachedError) {
                if case .greeting = self.phase { effects += try self.greet() }
                if case .ready(let process) = self.phase { try self.answer(from: process, into: &effects) }
            } catch {
                effects.append(.close(error))
            }
            return effects
        case .flush:
            guard case .ready(let process) = self.phase else { return [] }
            return self.flush(to: process)
        case .time(let now):
            guard let deadline = self.deadline, deadline <= now else { return [] }
            var message = "the Memcached server did not answer in time"
            // Such a server waits for the binary protocol.
            if case .greeting = self.phase {
                message += "; if it runs with SASL (-S), use a file of users (-Y) instead"
            }
            return [.close(MemcachedError(.unavailable, message: message))]
        case .lost(let error):
            self.phase = .closed
            let waiting = self.sent + self.queued
            self.sent = []
            self.queued = []
            return waiting.map { .resume($0.promise, .failure(error)) }
        }
    }

    /// Processes the answers to the greeting.
    private mutating func greet() throws(MemcachedError) -> [Effect] {
        guard case .greeting(let forms, var replies) = self.phase else { return [] }
        while replies.count < forms.count, let reply = try self.parser.next(forms[replies.count]) {
            guard reply.status == .done else {
                throw MemcachedError(.unavailable, message: "the Memcached server is not ready (\(reply.text))")
            }
            replies.append(reply)
        }
        guard replies.count == forms.count else {
            self.phase = .greeting(forms, replies: replies)
            return []
        }
        let process = try MemcachedProcess(
            version: replies[forms.count - 2].text,
            statistics: replies[forms.count - 1].statistics
        )
        self.phase = .ready(process)
        return [.ready] + self.flush(to: process)
    }

    private mutating func answer(from process: MemcachedProcess, into effects: inout [Effect]) throws(MemcachedError) {
        while var pending = self.sent.popFirst() {
            // The caller is still there if the parser throws.
            var isComplete = false
            defer { if !isComplete { self.sent.prepend(pending) } }
            while pending.replies.count < pending.batch.forms.count {
                guard let reply = try self.parser.next(pending.batch.forms[pending.replies.count]) else { return }
                pending.replies.append(reply)
            }
            isComplete = true
            effects.append(
                .resume(pending.promise, .success(MemcachedAnswer(replies: pending.replies, process: process)))
            )
        }
        if self.parser.hasBytes {
            throw MemcachedError(.unreadable, message: "the Memcached server sent an answer that nobody asked for")
        }
    }

    private mutating func flush(to process: MemcachedProcess) -> [Effect] {
        var effects: [Effect] = []
        var packet: ByteBuffer?
        while let pending = self.queued.popFirst() {
            if let only = pending.batch.process, only != process {
                let error = MemcachedError(.restarted, message: "the Memcached server was restarted; nothing was sent")
                effects.append(.resume(pending.promise, .failure(error)))
                continue
            }
            if packet != nil, pending.batch.bytes.readableBytes <= Self.packet {
                packet?.writeImmutableBuffer(pending.batch.bytes)
            } else {
                if let packet { effects.append(.write(packet)) }
                packet = pending.batch.bytes
            }
            self.sent.append(pending)
        }
        if let packet { effects.append(.write(packet)) }
        return effects
    }
}
