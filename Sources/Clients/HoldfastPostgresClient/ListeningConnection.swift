// SPDX-License-Identifier: Apache-2.0

import Synchronization

/// The one connection on which all listeners of a pool get their notifications.
///
/// The listeners keep the session, so it closes with the last of them.
final class ListeningConnection: Sendable {
    private struct Member { weak var listener: PostgresListener? }

    private struct State {
        weak var session: TimedSession?
        /// The channels that the session listens to.
        var channels: [String: [Member]] = [:]
        var isBusy = false
    }

    /// The channels without a listener from which the session is replaced, because a session has no `UNLISTEN`.
    private static let mostUnusedChannels = 64

    private let source: TimedSession.Source
    private let state = Mutex(State())

    init(from source: TimedSession.Source) { self.source = source }

    /// Passes the notifications of a channel to a listener.
    ///
    /// - Returns: The session, or `nil` while another listener is being added.
    func add(_ listener: PostgresListener, to channel: String) async throws(PostgresFailure) -> TimedSession? {
        let before = self.state.withLock { state in
            defer { state.isBusy = true }
            return state
        }
        guard !before.isBusy else { return nil }
        defer { self.state.withLock { $0.isBusy = false } }
        let unused = before.channels.values.count { $0.allSatisfy { $0.listener == nil } }
        if unused > Self.mostUnusedChannels || before.session?.isClosed == true { before.session?.close() }
        let known = before.session.flatMap { $0.isClosed ? nil : $0 }
        let session = if let known { known } else { try await TimedSession(from: self.source) }
        var channels = known == nil ? [:] : before.channels
        if channels[channel] == nil {
            try await session.call(within: self.source.timeout) {
                try await $0.listen(to: channel) { [weak self] in self?.notify(channel) }
            }
        }
        let others = channels[channel, default: []].filter { $0.listener != nil && $0.listener !== listener }
        channels[channel] = others + [Member(listener: listener)]
        self.state.withLock { ($0.session, $0.channels) = (session, channels) }
        return session
    }

    /// Gives the session away for statements; its listeners poll until they get another one.
    func surrender() -> TimedSession? {
        var members: [Member] = []
        let session = self.state.withLock { state -> TimedSession? in
            guard !state.isBusy else { return nil }
            defer { state = State() }
            members = state.channels.values.flatMap { $0 }
            return state.session
        }
        for member in members { member.listener?.disconnect() }
        return session?.isClosed == false ? session : nil
    }

    private func notify(_ channel: String) {
        for member in self.state.withLock({ $0.channels[channel] ?? [] }) { member.listener?.hear() }
    }
}
