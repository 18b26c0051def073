// SPDX-License-Identifier: Apache-2.0

import Synchronization

/// A string that neither `print` nor `dump` shows.
struct Secret: Sendable, Hashable, CustomStringConvertible, CustomDebugStringConvertible, CustomReflectable {
    let text: String

    /// A placeholder for the text.
    var description: String { "a secret" }

    /// The same as ``description``.
    var debugDescription: String { self.description }

    /// An empty mirror.
    var customMirror: Mirror { Mirror(self, children: [:]) }
}

/// The settings that stores must have in common to share a session.
struct SessionSettings: Sendable, Hashable {
    let servers: [String]
    /// The session timeout to ask for, and the shortest one to accept.
    let sessionTimeout: Duration
    let shortestTimeout: Duration
    /// An upper bound for the tick of the servers.
    let tick: Duration
    /// The credentials as `user:password`.
    let credentials: Secret?
    /// The authentication scheme; servers end the session of a client whose scheme they do not know.
    var scheme = "digest"
    let usesCreatorACL: Bool
    /// A number that differs for stores that do not share their session.
    let group: UInt64

    /// The servers, for messages.
    var address: String { self.servers.joined(separator: ",") }

    /// How long a server may be silent before the session leaves it; see ``SilenceWatch``.
    ///
    /// Leaving makes the pending calls fail. With one host, the next connection may well lead to the same server.
    var patience: ClosedRange<Duration> {
        let shortest = max(self.sessionTimeout / (self.servers.count > 1 ? 20 : 5), .seconds(1))
        return shortest...max(self.sessionTimeout / 4, shortest)
    }

    /// The ports of the servers.
    var ports: Set<Int32> {
        Set(self.servers.compactMap { Int32($0[$0.index(after: $0.lastIndex(of: ":") ?? $0.startIndex)...]) })
    }
}

/// The sessions of this process, which stores with equal settings share.
///
/// Servers limit the number of connections from one address, by default to 60.
enum SessionPool {
    private struct Reference: Sendable {
        weak var session: Session?
    }

    private static let sessions = Mutex<[SessionSettings: Reference]>([:])

    /// Returns the session for the given settings, and creates one if there is none or it has failed permanently.
    ///
    /// The pool does not keep the session alive.
    static func session(for settings: SessionSettings) -> Session {
        self.sessions.withLock { sessions in
            if let session = sessions[settings]?.session, !session.isOver { return session }
            let session = Session(settings)
            sessions = sessions.filter { $0.value.session != nil }
            sessions[settings] = Reference(session: session)
            return session
        }
    }
}
