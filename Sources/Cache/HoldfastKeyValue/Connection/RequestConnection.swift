// SPDX-License-Identifier: Apache-2.0

import HoldfastCache
import HoldfastCore
import HoldfastSystem
import NIOCore
import NIOPosix

/// The failure of a call before anything of it was sent, so that another server can get it.
struct UnsentCall: Error {
    let error: CacheError
}

/// One connection of a ``RequestClient``, from its opening to its loss; used on its event loop only.
final class RequestConnection<Machine: ClientProtocol> {
    private let options: ClientOptions
    private let loop: any EventLoop
    private var machine: Machine
    private var channel: (any Channel)?
    /// Succeeds after the login.
    private let ready: EventLoopPromise<Void>
    private var pending: [Int64: EventLoopPromise<Machine.Reply>] = [:]
    private var lastNumber: Int64 = 0
    private var heartbeat: Scheduled<Void>?
    private var failure: CacheError?
    /// How often bytes have arrived after the login.
    private var arrivals = 0
    /// Whether the server has accepted the login.
    private(set) var wasReady = false
    /// The index of the server in the options.
    let server: Int

    private static var heartbeatInterval: TimeAmount { .seconds(10) }

    var isClosed: Bool { self.failure != nil }

    init(_ machine: Machine, to server: Int, options: ClientOptions, on loop: any EventLoop) {
        self.machine = machine
        self.server = server
        self.options = options
        self.loop = loop
        self.ready = loop.makePromise()
    }

    /// Connects and logs in, and closes the connection if that takes longer than a limit.
    func open(within limit: Duration) {
        let timer = self.loop.assumeIsolated().scheduleTask(in: TimeAmount(limit)) {
            self.close(because: "it did not answer within \(limit.brief)")
        }
        self.ready.futureResult.whenComplete { _ in timer.cancel() }
        let (host, port) = self.options.servers[self.server]
        ClientBootstrap(group: self.loop)
            .connectTimeout(.nanoseconds(self.options.timeout.nanoseconds))
            .channelOption(.tcpOption(.tcp_nodelay), value: 1)
            // A host name can have several addresses, and only the channel that connects first gets a handler.
            .channelOption(.autoRead, value: false)
            .connect(host: host, port: port)
            .assumeIsolated()
            .whenComplete { result in
                do { try self.adopt(result.get()) } catch { self.close(because: Self.reason(error)) }
            }
    }

    private func adopt(_ channel: any Channel) throws {
        guard !self.isClosed else { return channel.close(promise: nil) }
        self.channel = channel
        channel.closeFuture.assumeIsolated().whenComplete { _ in self.close(because: "it closed the connection") }
        let handler = ByteHandler(
            onError: { self.close(because: Self.reason($0)) },
            onBytes: { bytes, _ in
                if self.wasReady { self.arrivals += 1 }
                self.perform(self.machine.receive(bytes))
            }
        )
        try channel.pipeline.syncOperations.addHandler(handler)
        self.perform(self.machine.start())
        try channel.syncOptions?.setOption(.autoRead, value: true)
    }

    /// Sends requests after the login.
    ///
    /// At the deadline the connection is closed, unless the server has answered others meanwhile. Then only this call
    /// fails: it may wait for another server of the cluster.
    func send(_ requests: [Machine.Request], by deadline: NIODeadline) -> EventLoopFuture<[Machine.Reply]> {
        let arrivals = self.arrivals
        var numbers: Range<Int64> = 0..<0
        let timer = self.loop.assumeIsolated().scheduleTask(deadline: deadline) {
            let error = self.error(because: "it did not answer within \(self.options.timeout.brief)")
            guard self.arrivals > arrivals else { return self.close(error) }
            for number in numbers { self.pending.removeValue(forKey: number)?.fail(error) }
        }
        let replies = self.ready.futureResult.assumeIsolated().flatMap {
            numbers = (self.lastNumber + 1)..<(self.lastNumber + 1 + Int64(requests.count))
            return self.write(requests, numbers: numbers)
        }.nonisolated()
        replies.whenComplete { _ in timer.cancel() }
        return replies
    }

    private func write(_ requests: [Machine.Request], numbers: Range<Int64>) -> EventLoopFuture<[Machine.Reply]> {
        if let failure = self.failure { return self.loop.makeFailedFuture(UnsentCall(error: failure)) }
        var buffer = ByteBuffer()
        do {
            for (request, number) in zip(requests, numbers) {
                try self.machine.encode(request, number: number, into: &buffer)
            }
        } catch {
            return self.loop.makeFailedFuture(error)
        }
        self.lastNumber = numbers.upperBound - 1
        let replies = numbers.map { number in
            let promise = self.loop.makePromise(of: Machine.Reply.self)
            self.pending[number] = promise
            return promise.futureResult
        }
        self.channel?.writeAndFlush(buffer, promise: nil)
        return EventLoopFuture.whenAllSucceed(replies, on: self.loop)
    }

    private func perform(_ effects: [ClientEffect<Machine.Reply>]) {
        for effect in effects {
            guard let channel = self.channel else { return }
            switch effect {
            case .secure: self.secure(channel)
            case .write(let bytes): channel.writeAndFlush(bytes, promise: nil)
            case .ready:
                self.wasReady = true
                self.scheduleHeartbeat()
                self.ready.succeed()
            case .reply(let reply, let number): self.pending.removeValue(forKey: number)?.succeed(reply)
            case .close(let error): self.close(error)
            }
        }
    }

    private func secure(_ channel: any Channel) {
        do {
            try ByteHandler.secure(channel) {
                try self.options.secure?(channel, self.options.servers[self.server].host)
            }
        } catch {
            self.close(CacheError(.tierRefused, "TLS cannot be used for \(self.options.product): \(error)"))
        }
    }

    private func scheduleHeartbeat() {
        guard let request = Machine.heartbeat else { return }
        self.heartbeat = self.loop.assumeIsolated().scheduleTask(in: Self.heartbeatInterval) {
            self.scheduleHeartbeat()
            _ = self.send([request], by: .now() + max(Self.heartbeatInterval, TimeAmount(self.options.timeout)))
        }
    }

    // MARK: - The end

    /// Closes the connection, and fails the calls that wait.
    func close(because reason: String) { self.close(self.error(because: reason)) }

    private func error(because reason: String) -> CacheError {
        let (host, port) = self.options.servers[self.server]
        return CacheError(.tierUnavailable, "no connection to \(self.options.product) at \(host):\(port): \(reason)")
    }

    private func close(_ error: CacheError) {
        guard !self.isClosed else { return }
        let (channel, pending) = (self.channel, self.pending)
        (self.failure, self.channel, self.pending) = (error, nil, [:])
        self.heartbeat?.cancel()
        channel?.close(promise: nil)
        self.ready.fail(UnsentCall(error: error))
        for promise in pending.values { promise.fail(error) }
    }

    private static func reason(_ error: any Error) -> String {
        switch error {
        case let error as NIOConnectionError:
            error.connectionErrors.last.map { self.reason($0.error) } ?? "its host name cannot be resolved"
        case let error as IOError: String(cString: strerror(error.errnoCode)).lowercased()
        case ChannelError.connectTimeout: "it does not answer"
        default: String(describing: error)
        }
    }
}
