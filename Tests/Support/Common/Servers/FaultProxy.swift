// SPDX-License-Identifier: Apache-2.0

import Dispatch
import HoldfastCore
import HoldfastSystem
import Synchronization

/// A proxy between clients and a local server that can simulate network faults.
///
/// It runs on its own thread.
package final class FaultProxy: Sendable {
    private let loop: ProxyLoop

    /// Starts a proxy.
    ///
    /// - Parameters:
    ///   - target: The port of the server.
    ///   - isFramed: Whether the server is a ZooKeeper server. Its requests are then forwarded one by one and
    ///     counted.
    /// - Throws: ``LockError`` when no socket can be opened.
    package init(to target: UInt16, isFramed: Bool = true) throws {
        let loop = try ProxyLoop(to: target, isFramed: isFramed)
        self.loop = loop
        DispatchQueue(label: "holdfast.testing.proxy").async { loop.run() }
    }

    deinit { self.loop.change { $0.isOver = true } }

    /// The port for clients.
    package var port: UInt16 { self.loop.port }

    /// The bytes that clients have sent to the proxy.
    package var requestBytes: Int { self.loop.requestBytes.load(ordering: .relaxed) }

    /// The bytes that the server has sent to the proxy.
    package var replyBytes: Int { self.loop.replyBytes.load(ordering: .relaxed) }

    /// Forwards all messages, including those that were held back.
    package func pass() {
        self.loop.change { orders in
            orders.behaviour = .pass
            orders.pace = nil
            orders.lateRequest = nil
            orders.news.append(.free)
        }
    }

    /// Holds back all messages in both directions.
    package func hold() { self.loop.change { $0.behaviour = .hold } }

    /// Holds back all messages of the present connections until ``pass()`` is called.
    ///
    /// New connections work.
    package func holdPresent() { self.loop.change { $0.news.append(.hold) } }

    /// Holds back the next request that contains one of some strings, and the rest of its connection.
    ///
    /// The server gets them after the delay even if the client has closed the connection, as when TCP repeats a lost
    /// packet. Other connections work. Only for servers without frames.
    package func delayRequest(containing markers: [String], by delay: Duration) {
        self.loop.change { $0.lateRequest = (markers.map { Array($0.utf8) }, delay) }
    }

    /// Whether the request of ``delayRequest(containing:by:)`` has not come yet; ``pass()`` ends the wait.
    package var awaitsRequest: Bool { self.loop.orders.withLock { $0.lateRequest != nil } }

    /// Closes all connections, and leads new ones to another server, like an address that follows a failover.
    package func redirect(to target: UInt16) {
        self.leadNewConnections(to: target)
        self.cut()
    }

    /// Leads new connections to another server and keeps the open ones, like a name in DNS that has changed.
    package func leadNewConnections(to target: UInt16) { self.loop.target.store(target, ordering: .relaxed) }

    /// Delays messages without changing their order.
    ///
    /// Only for servers without frames.
    ///
    /// - Parameters:
    ///   - delay: The delay of each chunk in one direction.
    ///   - loss: The probability that a chunk is lost. It is then sent again after 200 ms, and after twice the
    ///     previous time for each further loss, as in TCP.
    package func slow(by delay: ClosedRange<Duration>, losing loss: Double = 0) {
        self.loop.change { $0.pace = ProxyPace(delay: delay, loss: loss) }
    }

    /// Replaces an address in the messages to the server.
    ///
    /// Only for servers without frames that connect back to the client.
    ///
    /// - Parameters:
    ///   - address: The address to find in each chunk from the client.
    ///   - other: The replacement, which must have the same length.
    package func replace(_ address: String, by other: String) {
        self.loop.change { $0.addresses = (Array(address.utf8), Array(other.utf8)) }
    }

    /// Keeps the next request that contains some bytes, and closes the client's end of its connection.
    ///
    /// Only for servers without frames.
    package func intercept(requestWith marker: [UInt8]) { self.loop.change { $0.marker = marker } }

    /// Whether a request waits for ``deliverIntercepted()``.
    package var hasIntercepted: Bool { self.loop.intercepted.withLock { $0 != nil } }

    /// Passes the intercepted request to the server on its old connection, and waits for the reply.
    package func deliverIntercepted() async throws {
        guard let (server, bytes) = self.loop.intercepted.withLock({ $0.take() }) else {
            throw LockError(.invalidArgument, "the proxy has intercepted no request")
        }
        defer { close(server) }
        var earlier = [UInt8](repeating: 0, count: 65_536)
        _ = recv(server, &earlier, earlier.count, Int32(MSG_DONTWAIT))
        guard SystemSocket.sendAll(bytes, on: server) else {
            throw LockError(.storeUnavailable, "the server has closed the connection of the intercepted request")
        }
        var reply = pollfd(fd: server, events: Int16(POLLIN), revents: 0)
        while poll(&reply, 1, 0) <= 0 { try await Task.sleep(for: .milliseconds(2)) }
    }

    /// Forwards requests and discards replies.
    package func dropReplies() { self.loop.change { $0.behaviour = .dropReplies } }

    /// Closes all connections, and refuses new ones until ``pass()`` is called.
    package func refuse() { self.loop.change { $0.behaviour = .refuse } }

    /// Closes all present connections.
    package func cut() { self.loop.change { $0.news.append(.cut) } }

    /// Forwards a number of further requests, and closes the connection before the last of them is answered.
    ///
    /// - Parameter requests: The number of requests, without session handshakes and pings. With 0, the next request
    ///   is not forwarded.
    package func cut(afterRequests requests: Int) { self.loop.change { $0.requestsLeft = requests } }
}

/// The delay and loss of one direction.
struct ProxyPace: Sendable {
    let delay: ClosedRange<Duration>
    let loss: Double

    /// Returns when a chunk that is sent now arrives, but not before the previous one.
    func next(after other: ContinuousClock.Instant?) -> ContinuousClock.Instant {
        let span = (self.delay.upperBound - self.delay.lowerBound).nanoseconds
        var late = self.delay.lowerBound + .nanoseconds(Int64.random(in: 0...span))
        var again = Duration.milliseconds(200)
        while Double.random(in: 0..<1) < self.loss {
            late += again
            again *= 2
        }
        let due = ContinuousClock.now.advanced(by: late)
        return other.map { max($0, due) } ?? due
    }
}

/// The thread of the proxy.
private final class ProxyLoop: Sendable {
    enum Behaviour: Sendable {
        case pass
        case hold
        case dropReplies
        case refuse
    }

    /// An order that is carried out once.
    enum News: Sendable {
        case cut
        case hold
        case free
    }

    struct Orders: Sendable {
        var behaviour = Behaviour.pass
        var pace: ProxyPace?
        var news: [News] = []
        var requestsLeft: Int?
        var lateRequest: (markers: [[UInt8]], delay: Duration)?
        var addresses: (old: [UInt8], new: [UInt8])?
        var marker: [UInt8]?
        var isOver = false
    }

    /// Both ends of a connection, and the data in transit.
    private struct Pair {
        let client: Int32
        /// -1 once an intercepted request has taken it.
        var server: Int32
        var toServer: [UInt8] = []
        var hasBegun = false
        var isHeld = false
        /// Whether one of the ends is closed.
        ///
        /// Delayed chunks are still delivered.
        var isOver = false
        var late: [Late] = []

        /// The time at which the next delayed chunk is due.
        var due: ContinuousClock.Instant? { self.late.map(\.due).min() }

        /// Delays a chunk if the direction is slow or earlier chunks are still delayed.
        mutating func postpone(_ bytes: [UInt8], isRequest: Bool, pace: ProxyPace?) -> Bool {
            let last = self.late.last { $0.isRequest == isRequest }?.due
            guard let due = pace?.next(after: last) ?? last else { return false }
            self.late.append(Late(due: due, isRequest: isRequest, bytes: bytes))
            return true
        }
    }

    /// A delayed chunk.
    private struct Late {
        let due: ContinuousClock.Instant
        let isRequest: Bool
        let bytes: [UInt8]
    }

    let orders = Mutex(Orders())
    private let listener: Int32
    private let bell: (read: Int32, write: Int32)
    let target: Atomic<UInt16>
    private let isFramed: Bool
    let port: UInt16
    let requestBytes = Atomic(0)
    let replyBytes = Atomic(0)
    let intercepted = Mutex<(server: Int32, bytes: [UInt8])?>(nil)

    init(to target: UInt16, isFramed: Bool) throws {
        self.target = Atomic(target)
        self.isFramed = isFramed
        (self.listener, self.port) = try LoopbackSocket.listen()
        var ends: [Int32] = [-1, -1]
        guard pipe(&ends) == 0, ends.allSatisfy({ fcntl($0, F_SETFD, FD_CLOEXEC) == 0 }) else {
            close(self.listener)
            throw LockError(.storeUnavailable, "no pipe: error \(errno)")
        }
        self.bell = (ends[0], ends[1])
    }

    deinit {
        close(self.listener)
        close(self.bell.read)
        close(self.bell.write)
        if let server = self.intercepted.withLock({ $0?.server }) { close(server) }
    }

    func change(_ change: (inout Orders) -> Void) {
        self.orders.withLock { change(&$0) }
        var byte: UInt8 = 0
        _ = write(self.bell.write, &byte, 1)
    }

    func run() {
        var pairs: [Pair] = []
        while true {
            let orders = self.orders.withLock { orders in
                defer { orders.news = [] }
                return orders
            }
            for news in orders.news where news != .cut {
                for index in pairs.indices { pairs[index].isHeld = news == .hold }
            }
            if orders.isOver || orders.news.contains(.cut) || orders.behaviour == .refuse {
                for pair in pairs { Self.end(pair) }
                pairs = []
            }
            if orders.isOver { return }
            let reads = orders.behaviour != .hold
            var polls = [
                pollfd(fd: self.bell.read, events: Int16(POLLIN), revents: 0),
                pollfd(fd: self.listener, events: Int16(POLLIN), revents: 0),
            ]
            let watched = pairs.indices.filter { reads && !pairs[$0].isHeld && !pairs[$0].isOver }
            for index in watched {
                polls.append(pollfd(fd: pairs[index].client, events: Int16(POLLIN), revents: 0))
                polls.append(pollfd(fd: pairs[index].server, events: Int16(POLLIN), revents: 0))
            }
            let due = reads ? pairs.filter { !$0.isHeld }.compactMap(\.due).min() : nil
            guard poll(&polls, nfds_t(polls.count), Self.timeout(until: due)) >= 0 else { continue }
            if polls[0].revents != 0 {
                var bytes = [UInt8](repeating: 0, count: 64)
                _ = read(self.bell.read, &bytes, bytes.count)
                continue
            }
            if polls[1].revents != 0 { self.acceptClient(into: &pairs, behaviour: orders.behaviour) }
            guard reads else { continue }
            var ended: Set<Int> = []
            for (slot, index) in watched.enumerated() {
                let fromClient = polls[2 + 2 * slot].revents != 0
                let fromServer = polls[3 + 2 * slot].revents != 0
                if !self.pump(&pairs[index], fromClient: fromClient, fromServer: fromServer, orders: orders) {
                    pairs[index].isOver = true
                }
            }
            for index in pairs.indices where !pairs[index].isHeld {
                let isWhole = Self.deliver(&pairs[index])
                if !isWhole || (pairs[index].isOver && pairs[index].late.isEmpty) { ended.insert(index) }
            }
            for index in ended.sorted(by: >) { Self.end(pairs.remove(at: index)) }
        }
    }

    /// Returns the timeout for `poll` in milliseconds.
    private static func timeout(until due: ContinuousClock.Instant?) -> Int32 {
        guard let due else { return -1 }
        return Int32(clamping: max(.zero, ContinuousClock.now.duration(to: due)).millisecondsRoundedUp)
    }

    private func acceptClient(into pairs: inout [Pair], behaviour: Behaviour) {
        let client = accept(self.listener, nil, nil)
        guard client >= 0 else { return }
        let target = self.target.load(ordering: .relaxed)
        guard behaviour != .refuse, let server = try? LoopbackSocket.connection(to: target) else {
            close(client)
            return
        }
        // Nagle's algorithm would add up to 40 ms to the delay that a test has asked for.
        for end in [client, server] {
            SystemSocket.set(TCP_NODELAY, level: Int32(IPPROTO_TCP), to: 1, on: end)
        }
        pairs.append(Pair(client: client, server: server))
    }

    /// Forwards the data that has arrived.
    ///
    /// - Returns: Whether the connection stays open.
    private func pump(_ pair: inout Pair, fromClient: Bool, fromServer: Bool, orders: Orders) -> Bool {
        if fromClient {
            guard var bytes = Self.receive(pair.client) else { return false }
            self.requestBytes.add(bytes.count, ordering: .relaxed)
            if let (old, new) = orders.addresses { bytes.replace(old, with: new, maxReplacements: 1) }
            if let marker = orders.marker, bytes.firstRange(of: marker) != nil {
                self.orders.withLock { $0.marker = nil }
                self.intercepted.withLock { $0 = (pair.server, bytes) }
                pair.server = -1
                return false
            }
            if self.isFramed {
                pair.toServer += bytes
                guard self.passRequests(&pair) else { return false }
            } else if orders.lateRequest?.markers.contains(where: { bytes.contains($0) }) == true,
                let delay = self.orders.withLock({ $0.lateRequest.take() })?.delay
            {
                pair.late.append(
                    Late(due: max(.now + delay, pair.late.last?.due ?? .now), isRequest: true, bytes: bytes)
                )
            } else if !pair.postpone(bytes, isRequest: true, pace: orders.pace),
                !SystemSocket.sendAll(bytes, on: pair.server)
            {
                return false
            }
        }
        if fromServer {
            guard let bytes = Self.receive(pair.server) else { return false }
            self.replyBytes.add(bytes.count, ordering: .relaxed)
            if orders.behaviour == .dropReplies { return true }
            if !pair.postpone(bytes, isRequest: false, pace: orders.pace), !SystemSocket.sendAll(bytes, on: pair.client)
            {
                return false
            }
        }
        return true
    }

    /// Forwards the delayed chunks that are due.
    private static func deliver(_ pair: inout Pair) -> Bool {
        let now = ContinuousClock.now
        let due = pair.late.filter { $0.due <= now }
        guard !due.isEmpty else { return true }
        pair.late.removeAll { $0.due <= now }
        return due.allSatisfy { SystemSocket.sendAll($0.bytes, on: $0.isRequest ? pair.server : pair.client) }
    }

    /// Forwards complete frames and counts the requests among them.
    private func passRequests(_ pair: inout Pair) -> Bool {
        while pair.toServer.count >= 4 {
            let length = pair.toServer[..<4].reduce(0) { $0 << 8 | Int($1) }
            guard length <= 1 << 20 else { return false }
            guard pair.toServer.count >= 4 + length else { return true }
            let frame = Array(pair.toServer[..<(4 + length)])
            pair.toServer.removeFirst(4 + length)
            // Pings have the transaction id -2. The first frame is the handshake.
            let isPing = length >= 4 && frame[4..<8] == [0xFF, 0xFF, 0xFF, 0xFE]
            let isRequest = pair.hasBegun && !isPing
            pair.hasBegun = true
            let mayPass = self.orders.withLock { orders -> Bool in
                guard isRequest, let left = orders.requestsLeft else { return true }
                guard left > 0 else {
                    orders.requestsLeft = nil
                    return false
                }
                orders.requestsLeft = left - 1
                return true
            }
            guard mayPass, SystemSocket.sendAll(frame, on: pair.server) else { return false }
            if self.orders.withLock({ $0.requestsLeft == 0 }) {
                // Wait until the server has handled the request. The client receives no reply.
                self.orders.withLock { $0.requestsLeft = nil }
                var wait = pollfd(fd: pair.server, events: Int16(POLLIN), revents: 0)
                _ = poll(&wait, 1, 1000)
                return false
            }
        }
        return true
    }

    private static func receive(_ descriptor: Int32) -> [UInt8]? {
        withUnsafeTemporaryAllocation(byteCount: 65_536, alignment: 1) { buffer in
            let count = recv(descriptor, buffer.baseAddress, buffer.count, 0)
            return count > 0 ? Array(UnsafeRawBufferPointer(rebasing: buffer[..<count])) : nil
        }
    }

    private static func end(_ pair: Pair) {
        // A child process that was started meanwhile can have copies of the sockets, so closing them is not enough.
        shutdown(pair.client, Int32(SHUT_RDWR))
        shutdown(pair.server, Int32(SHUT_RDWR))
        close(pair.client)
        close(pair.server)
    }
}
