// SPDX-License-Identifier: Apache-2.0

import HoldfastSystem
import Synchronization

/// Ends a connection in the server too, and blocks its thread meanwhile.
///
/// A backend that waits, as a commit does for a missing standby, does not notice that its socket was closed. So its
/// statement is cancelled, and the logout follows both replies; a pooler would otherwise drop the backend uncancelled.
/// The backend has ended when the server closes the socket.
final class ClosingConnection {
    /// How long the connection may be silent before the reaper looks for its backend, and the pause between two looks.
    private static let patience: Duration = .milliseconds(300)
    /// How long to wait for the end of a backend that no pool counts.
    private static let uncountedLimit: Duration = .seconds(2)
    /// A request that arrives before its statement has no effect, so it is repeated.
    private static let cancelInterval: Duration = .seconds(1)

    private final class Request: Sendable { let isInFlight = Atomic(false) }

    private let connection: Libpq
    private let canceller: Libpq.Canceller
    private let server: [String]
    private let request = Request()
    private var nextCancel = ContinuousClock.now
    /// A copy of the socket, after the logout.
    private var socket: Int32?

    /// Prepares the end of a connection that still works.
    init(_ connection: Libpq) {
        self.connection = connection
        self.canceller = connection.makeCanceller()
        self.server = connection.server
    }

    deinit { if let socket = self.socket, socket >= 0 { _ = HoldfastSystem.close(socket) } }

    /// Returns when the backend has ended.
    ///
    /// - Parameter isGone: Looks for the backend of a silent connection in another way; `nil` if nobody counts it.
    func end(asking isGone: () -> Bool? = { nil }) {
        let start = ContinuousClock.now
        var nextLook = start + Self.patience
        while !self.advance() {
            guard nextLook <= .now else { continue }
            if isGone() ?? (start.duration(to: .now) > Self.uncountedLimit) { return }
            nextLook = .now + Self.patience
        }
    }

    /// Takes the next step, which waits briefly, and returns whether the server has closed the connection.
    private func advance() -> Bool {
        if let socket = self.socket { return Self.hasEnded(socket) }
        guard self.connection.isBusy || self.request.isInFlight.load(ordering: .relaxed) else {
            let socket = fcntl(self.connection.socket, F_DUPFD_CLOEXEC, 0)
            self.socket = socket
            self.connection.finish()
            _ = shutdown(socket, Int32(SHUT_WR))
            return socket < 0
        }
        // Also if the connection has failed, because a proxy can end it while the statement goes on.
        if self.connection.isBusy { self.cancel() }
        Libpq.awaitInput(on: self.connection.socket)
        do { try self.connection.receive() } catch { return true }
        if self.connection.isBusy { _ = self.connection.takeOutcome() }
        return false
    }

    private func cancel() {
        guard self.nextCancel <= .now, !self.request.isInFlight.exchange(true, ordering: .relaxed) else { return }
        self.nextCancel = .now + Self.cancelInterval
        CancelRequests.send(self.canceller, to: self.server) { [request = self.request] in
            request.isInFlight.store(false, ordering: .relaxed)
        }
    }

    private static func hasEnded(_ socket: Int32) -> Bool {
        Libpq.awaitInput(on: socket)
        var discarded = [UInt8](repeating: 0, count: 4096)
        let count = unsafe read(socket, &discarded, discarded.count)
        return count == 0 || count < 0 && errno != EAGAIN && errno != EINTR
    }
}
