// SPDX-License-Identifier: Apache-2.0

import HoldfastConnection
import HoldfastTiers
import NIOCore

/// The failure of a call before anything of it was sent, so that another server can get it.
struct UnsentCall: Error {
    let error: CacheError
}

/// The calls on one connection of a ``RequestClient``, as a machine without I/O.
///
/// Calls wait for the login. Each request then gets a number, by which its reply is found. At the deadline of a call the
/// connection is closed, unless the server has answered others meanwhile. Then only that call fails: it may wait for
/// another server of the cluster.
struct RequestPipeline<Session: ClientProtocol, Promise: Sendable>: Sendable {
    /// What the machine is told.
    enum Event: Sendable {
        case connected
        case received(ByteBuffer)
        /// A caller sends at least one request.
        case send([Session.Request], Promise, deadline: NIODeadline)
        case time(NIODeadline)
        /// The connection has ended, or could not be opened.
        case lost(CacheError)
    }

    /// What the owner of the connection must do, in order.
    enum Effect: Sendable {
        case secure
        case write(ByteBuffer)
        /// The server has accepted the login.
        case ready
        /// The cluster has these servers.
        case announce([ConnectionOptions.Address])
        /// Send ``Event/time(_:)`` at this time or earlier.
        case wake(at: NIODeadline)
        /// Pass the replies to a caller, or a `CacheError` or an ``UnsentCall``.
        case resume(Promise, Result<[Session.Reply], any Error>)
        /// Close the connection, and report its loss.
        case close(CacheError)
    }

    private struct Call: Sendable {
        /// `nil` for a heartbeat.
        let promise: Promise?
        let deadline: NIODeadline
        /// The value of `arrivals` when the call began.
        let arrivals: Int
        var replies: [Session.Reply?]
        var missing: Int
    }

    private static var heartbeatInterval: TimeAmount { .seconds(10) }

    private var session: Session
    private let timeout: TimeAmount
    private let timeoutError: CacheError
    private var isReady = false
    /// The calls that wait for the login.
    private var queued: [(requests: [Session.Request], call: Call)] = []
    /// The calls in flight, by the number of their first request.
    private var sent: [Int64: Call] = [:]
    /// The first number of the call of each request without a reply.
    private var unanswered: [Int64: Int64] = [:]
    private var nextNumber: Int64 = 1
    /// How often bytes have arrived after the login.
    private var arrivals = 0
    private var nextHeartbeat: NIODeadline

    /// Creates the state of a connection that is being opened.
    init(_ session: Session, timeout: Duration, timeoutError: CacheError, now: NIODeadline) {
        self.session = session
        self.timeout = TimeAmount(timeout)
        self.timeoutError = timeoutError
        self.nextHeartbeat = Session.heartbeat == nil ? .distantFuture : now + Self.heartbeatInterval
    }

    /// Handles an event, and returns what to do.
    mutating func handle(_ event: Event) -> [Effect] {
        switch event {
        case .connected: return [.wake(at: self.nextHeartbeat)] + self.process(self.session.start())
        case .received(let bytes):
            if self.isReady { self.arrivals += 1 }
            return self.process(self.session.receive(bytes))
        case .send(let requests, let promise, let deadline):
            return [.wake(at: deadline)] + self.begin(requests, for: promise, by: deadline)
        case .time(let now): return self.check(now)
        case .lost(let error):
            defer { (self.queued, self.sent, self.unanswered, self.isReady) = ([], [:], [:], false) }
            return self.queued.flatMap { Self.finish($0.call, with: .failure(UnsentCall(error: error))) }
                + self.sent.values.flatMap { Self.finish($0, with: .failure(error)) }
        }
    }

    private mutating func begin(_ requests: [Session.Request], for promise: Promise?, by deadline: NIODeadline)
        -> [Effect]
    {
        let replies = [Session.Reply?](repeating: nil, count: requests.count)
        let call = Call(
            promise: promise,
            deadline: deadline,
            arrivals: self.arrivals,
            replies: replies,
            missing: replies.count
        )
        if self.isReady { return self.write(requests, of: call) }
        self.queued.append((requests, call))
        return []
    }

    private mutating func write(_ requests: [Session.Request], of call: Call) -> [Effect] {
        let numbers = self.nextNumber..<self.nextNumber + Int64(requests.count)
        var buffer = ByteBuffer()
        do {
            for (request, number) in zip(requests, numbers) {
                try self.session.encode(request, number: number, into: &buffer)
            }
        } catch {
            return Self.finish(call, with: .failure(error))
        }
        self.nextNumber = numbers.upperBound
        self.sent[numbers.lowerBound] = call
        for number in numbers { self.unanswered[number] = numbers.lowerBound }
        return [.write(buffer)]
    }

    private mutating func process(_ outputs: [ClientEffect<Session.Reply>]) -> [Effect] {
        var effects: [Effect] = []
        for output in outputs {
            switch output {
            case .secure: effects.append(.secure)
            case .write(let bytes): effects.append(.write(bytes))
            case .ready:
                self.isReady = true
                effects.append(.ready)
                for (requests, call) in self.queued { effects += self.write(requests, of: call) }
                self.queued = []
            case .announce(let servers): effects.append(.announce(servers))
            case .reply(let reply, let number): effects += self.accept(reply, number: number)
            case .close(let error): return effects + [.close(error)]
            }
        }
        return effects
    }

    private mutating func accept(_ reply: Session.Reply, number: Int64) -> [Effect] {
        guard let first = self.unanswered.removeValue(forKey: number), var call = self.sent.removeValue(forKey: first)
        else { return [] }
        call.replies[Int(number - first)] = reply
        call.missing -= 1
        if call.missing == 0 { return Self.finish(call, with: .success(call.replies.compactMap { $0 })) }
        self.sent[first] = call
        return []
    }

    /// Ends the calls whose deadline has passed, and sends a heartbeat if one is due.
    private mutating func check(_ now: NIODeadline) -> [Effect] {
        let late = self.sent.filter { $0.value.deadline <= now }
        let isSilent = late.values.contains { $0.arrivals == self.arrivals }
        if isSilent || self.queued.contains(where: { $0.call.deadline <= now }) { return [.close(self.timeoutError)] }
        var effects: [Effect] = []
        for (first, call) in late {
            self.sent[first] = nil
            for number in first..<first + Int64(call.replies.count) { self.unanswered[number] = nil }
            effects += Self.finish(call, with: .failure(self.timeoutError))
        }
        if now >= self.nextHeartbeat, let request = Session.heartbeat {
            self.nextHeartbeat = now + Self.heartbeatInterval
            let deadline = now + max(Self.heartbeatInterval, self.timeout)
            if self.isReady { effects += self.begin([request], for: nil, by: deadline) }
        }
        let deadlines = self.sent.values.map(\.deadline) + self.queued.map(\.call.deadline)
        return effects + [.wake(at: deadlines.reduce(self.nextHeartbeat) { min($0, $1) })]
    }

    private static func finish(_ call: Call, with result: Result<[Session.Reply], any Error>) -> [Effect] {
        call.promise.map { [.resume($0, result)] } ?? []
    }
}
