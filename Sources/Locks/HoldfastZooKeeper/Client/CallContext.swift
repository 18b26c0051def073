// SPDX-License-Identifier: Apache-2.0

import HoldfastCore
import Synchronization

/// A connection for the calls of one operation, which share a deadline.
struct CallContext: Sendable {
    typealias ReplyHandler = @Sendable (CallReply) -> Void

    let connection: Session.Connection
    @Moment private(set) var deadline: ContinuousClock.Instant

    /// Sends a call, and passes the reply to a function on a thread of the client library.
    func send(_ call: ServerCall, onReply: @escaping @Sendable (CallReply) -> Void) {
        self.connection.handle.send(call, by: self.deadline, onReply: onReply)
    }

    /// Sends a call and returns the reply.
    ///
    /// A read that the loss of the connection has ended is sent again until the deadline, because the session goes on
    /// with the next server. The function is `@concurrent`, so that it does not resume on the caller's actor.
    @concurrent
    func reply(to call: ServerCall) async -> CallReply {
        while true {
            let reply = await withCheckedContinuation { continuation in
                self.send(call) { continuation.resume(returning: $0) }
            }
            guard reply.code == .connectionLoss, call.isRepeatable, .now < self.deadline else { return reply }
        }
    }

    /// Sends calls in order without waiting, and passes all replies together to a function on a thread of the library.
    func send(_ calls: some Collection<ServerCall>, onReplies: @escaping @Sendable ([CallReply]) -> Void) {
        guard !calls.isEmpty else { return onReplies([]) }
        let collection = ReplyCollection(count: calls.count, onEnd: onReplies)
        for (index, call) in calls.enumerated() { self.send(call) { collection.put($0, at: index) } }
    }

    /// The maximum number of pending calls, which keeps a server busy without overloading it.
    private static let width = 256

    /// Sends calls in order and returns all replies.
    @concurrent
    func replies(to calls: [ServerCall]) async -> [CallReply] {
        var replies: [CallReply] = []
        replies.reserveCapacity(calls.count)
        while replies.count < calls.count {
            let next = calls[replies.count..<min(calls.count, replies.count + Self.width)]
            replies += await withCheckedContinuation { (continuation: CheckedContinuation<[CallReply], Never>) in
                self.send(next) { continuation.resume(returning: $0) }
            }
        }
        return replies
    }

    /// Returns the data of some nodes that other callers may want at the same time.
    @concurrent
    func replies(toReadsOf paths: [String], sharing reads: SharedReads<ReplyHandler>) async -> [CallReply] {
        guard !paths.isEmpty else { return [] }
        return await withCheckedContinuation { continuation in
            let collection = ReplyCollection(count: paths.count) { continuation.resume(returning: $0) }
            for (index, path) in paths.enumerated() {
                reads.read(path, for: [{ collection.put($0, at: index) }], in: self) { handlers, reply, _ in
                    for handler in handlers { handler(reply) }
                }
            }
        }
    }
}

/// Collects the replies to several calls.
private final class ReplyCollection: Sendable {
    private struct State {
        var replies: [CallReply?]
        var missing: Int
    }

    private let state: Mutex<State>
    private let onEnd: @Sendable ([CallReply]) -> Void

    init(count: Int, onEnd: @escaping @Sendable ([CallReply]) -> Void) {
        self.state = Mutex(State(replies: Array(repeating: nil, count: count), missing: count))
        self.onEnd = onEnd
    }

    func put(_ reply: CallReply, at index: Int) {
        let all = self.state.withLock { state -> [CallReply]? in
            state.replies[index] = reply
            state.missing -= 1
            return state.missing == 0 ? state.replies.compactMap(\.self) : nil
        }
        if let all { self.onEnd(all) }
    }
}
