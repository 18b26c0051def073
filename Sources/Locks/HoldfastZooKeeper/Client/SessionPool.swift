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
    /// Whether holders rely on the session without a confirmation of the leader, which spares the heartbeats.
    var hasExpendableLocks = false

    /// The servers, for messages.
    var address: String { self.servers.joined(separator: ",") }
    /// The servers in the form that the library expects: without brackets, and with the port after the last colon.
    ///
    /// After a failure the library skips one server, so that it would never try half of an even number of them. The
    /// first one is then named twice.
    var addresses: String {
        let servers = self.servers + self.servers.prefix(self.servers.count.isMultiple(of: 2) ? 1 : 0)
        return servers.map { $0.filter { $0 != "[" && $0 != "]" } }.joined(separator: ",")
    }

    /// How long a server may be silent before the session leaves it.
    ///
    /// Leaving makes the pending calls fail. With one host, the next connection may well lead to the same server.
    var patience: Duration { max(self.sessionTimeout / (self.servers.count > 1 ? 20 : 5), .seconds(1)) }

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
