// SPDX-License-Identifier: Apache-2.0

package import HoldfastConnection
import HoldfastCore
package import HoldfastTiers
import NIOCore
import Synchronization

/// Sends requests to a cluster over one connection, which opens at its first use and moves to the next server after a
/// loss.
package final class RequestClient<Session: ClientProtocol>: Sendable {
    private typealias Promise = CheckedContinuation<[Session.Reply], any Error>
    private typealias Pipeline = RequestPipeline<Session, Promise>

    /// The kind of server, for messages.
    private let product: String
    private let makeSession: @Sendable () -> Session
    private let connection: Connection
    private let pipeline = Mutex<Pipeline?>(nil)

    /// The number of connections that were opened so far.
    package var connections: Int { self.connection.attempts }

    /// Creates a client without connecting yet; the timeout of the options is also that of a call.
    package init(of product: String, options: ConnectionOptions, makeSession: @escaping @Sendable () -> Session) {
        self.product = product
        self.makeSession = makeSession
        self.connection = Connection(options)
    }

    deinit { self.connection.loop.execute { [connection] in connection.close() } }

    /// Sends requests together, and waits for all replies, also if the task is cancelled.
    ///
    /// - Parameter requests: The requests.
    /// - Returns: A reply for each request, in order.
    /// - Throws: `CacheError`; any of the requests may have taken effect then.
    @concurrent
    package func send(_ requests: [Session.Request]) async throws -> [Session.Reply] {
        guard !requests.isEmpty else { return [] }
        let deadline = NIODeadline.now() + TimeAmount(self.connection.options.timeout)
        var untried = self.connection.roundLength
        var refusal: CacheError?
        while true {
            do {
                return try await withCheckedThrowingContinuation { (promise: Promise) in
                    self.connection.loop.execute {
                        if self.connection.isClosed { self.open() }
                        self.advance(.send(requests, promise, deadline: deadline))
                    }
                }
            } catch let unsent as UnsentCall {
                untried -= 1
                // Another server may accept the login, for example while a password is being replaced.
                if unsent.error.code == .tierRefused { refusal = unsent.error }
                guard untried > 0, .now() < deadline else { throw refusal ?? unsent.error }
            }
        }
    }

    // MARK: - On the event loop

    private func open() {
        self.connection.open { [weak self] in self?.handle($0) }
        let timeout = self.connection.options.timeout
        let error = self.error(because: "it did not answer within \(timeout.brief)")
        let pipeline = Pipeline(self.makeSession(), timeout: timeout, timeoutError: error, now: .now())
        self.pipeline.withLock { $0 = pipeline }
    }

    private func handle(_ event: Connection.Event) {
        switch event {
        case .connected: self.advance(.connected)
        case .received(let bytes): self.advance(.received(bytes))
        case .time(let now): self.advance(.time(now))
        case .failed(.tls(let error)):
            let attempt = self.connection.attempt
            let refusal = CacheError(.tierRefused, "no TLS with \(self.product) at \(attempt.server): \(error)")
            self.advance(.lost(attempt.reported(refusal)))
        case .failed(let failure):
            var reason = failure.reason()
            let attempt = self.connection.attempt
            switch failure {
            case .closedByServer, .network:
                if attempt.hasConnected, !attempt.hasLoggedIn { reason += "; check that both sides agree about TLS" }
            case .loginTimeout, .tls: break
            }
            self.advance(.lost(self.error(because: reason)))
        }
    }

    private func advance(_ event: Pipeline.Event) {
        for effect in self.pipeline.withLock({ $0?.handle(event) ?? [] }) {
            switch effect {
            case .secure: self.connection.startTLS()
            case .write(let bytes): self.connection.writeAndFlush(bytes)
            case .ready: self.connection.didLogIn()
            case .announce(let servers): self.connection.announce(servers)
            case .wake(let deadline): self.connection.wake(at: deadline)
            case .resume(let promise, let result):
                if case .success(let replies) = result {
                    self.connection.options.meter?.answered(commands: replies.count)
                }
                promise.resume(with: result)
            case .close(let error):
                self.connection.close()
                self.advance(.lost(self.connection.attempt.reported(error)))
            }
        }
    }

    private func error(because reason: String) -> CacheError {
        let server = self.connection.attempt.server
        return CacheError(.tierUnavailable, "no connection to \(self.product) at \(server): \(reason)")
    }
}

extension Connection.Attempt {
    /// Returns the error to report for the end of this attempt.
    ///
    /// A refusal by an announced server counts as an outage, because the user has not chosen that server.
    package func reported(_ error: CacheError) -> CacheError {
        guard self.isAnnounced, !self.hasLoggedIn, error.code == .tierRefused else { return error }
        return CacheError(.tierUnavailable, "the announced server \(self.server) cannot be used: \(error.message)")
    }
}
