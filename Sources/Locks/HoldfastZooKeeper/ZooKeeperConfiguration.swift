// SPDX-License-Identifier: Apache-2.0

package import HoldfastCore

/// The address of a ZooKeeper ensemble and the settings of a store that uses it.
///
/// The description never contains the password.
public struct ZooKeeperConfiguration: Sendable, Hashable {
    /// The naming scheme of lock nodes, which decides with which other libraries locks are shared.
    public enum Layout: String, Sendable, Hashable, CaseIterable {
        /// The scheme of Curator's `InterProcessMutex` and Go's `zk.Lock`, with locks of all modes.
        ///
        /// Locks of those libraries are exclusive, and exclude Holdfast's locks of every mode.
        case curator
        /// The scheme of Curator's `InterProcessReadWriteLock`, with exclusive and shared locks only.
        case curatorReadWrite = "curator-rw"
        /// The scheme of kazoo's `WriteLock` and `ReadLock`, with exclusive and shared locks only.
        ///
        /// It also works with kazoo's `Lock` if no client takes shared locks. The parent node of a lock is never
        /// removed, because kazoo's clients create it only once.
        case kazoo
    }

    /// The mapping of lock names that contain slashes to nodes.
    public enum Names: String, Sendable, Hashable, CaseIterable {
        /// Maps `jobs/daily` to the node `daily` below the node `jobs`.
        ///
        /// Other programs and all versions of Holdfast use this mapping. While the node `daily` exists, Go's `zk.Lock`
        /// on `jobs` fails, because it expects a number in the name of each child.
        case tree
        /// Maps `jobs/daily` to the node `jobs%2Fdaily`, so that no lock has the nodes of other locks below its own.
        ///
        /// All programs that use a lock must use the same mapping. Otherwise they do not exclude each other.
        case flat
    }

    /// The users that can read and change the nodes of locks.
    public enum Access: String, Sendable, Hashable, CaseIterable {
        /// Every client that can connect to the servers.
        case open
        /// Only the user of this configuration.
        case creator
    }

    /// The time at which a call that releases a lock returns.
    public enum Release: String, Sendable, Hashable, CaseIterable {
        /// Returns when the request is queued for sending, before the server has confirmed it.
        ///
        /// Later requests of this process reach the server after the release. The store repeats the release until it
        /// succeeds or the session ends. A scoped call then succeeds even if its lock was taken away before the first
        /// renewal.
        case background
        /// Returns when the server has confirmed the release, which takes one round trip; the default.
        case confirmed
    }

    /// The servers, each as `host:port`.
    public var servers: [String]
    /// The path of the node below which the store keeps its locks, or an empty string for the top level.
    ///
    /// The lock on `a/b` is the node `root/a/b`.
    public var root: String
    /// The user for digest authentication, or `nil`.
    public var user: String?
    /// The password for digest authentication, or `nil`.
    ///
    /// The connection is not encrypted, so the password crosses the network in clear text. Use it only on the loopback
    /// device or a private network, or through a TLS proxy such as stunnel.
    public var password: String?
    /// The users that can read and change the nodes; ``Access/creator`` requires a user.
    ///
    /// Until you set it, it is ``Access/creator`` with a ``user``, and otherwise ``Access/open``.
    public var access: Access {
        get { self.chosenAccess ?? (self.user == nil ? .open : .creator) }
        set { self.chosenAccess = newValue }
    }
    private var chosenAccess: Access?
    /// The time after which the servers end the session of a silent client and delete its locks.
    ///
    /// Servers that grant less than a timeout that was set are refused. With the default, the store accepts any session
    /// of 10 s or more.
    public var sessionTimeout: Duration { didSet { self.hasDefaultSession = false } }
    private var hasDefaultSession = true
    /// The `tickTime` of the servers, or `nil` if it is unknown.
    ///
    /// If it is `nil`, the store assumes ``defaultTick``, but at least a fifth and at most a third of a
    /// ``sessionTimeout`` that was set. Set the tick if the servers have a longer one. Otherwise two processes can hold the same
    /// lock for a moment when the holder's server fails. If the servers have a shorter tick, setting
    /// it lets holders rely on a lock for longer; see ``ZooKeeperLockStore``.
    public var tick: Duration?
    /// The time limit of a call, including reconnects.
    public var timeout: Duration
    /// The naming scheme of lock nodes.
    public var layout: Layout
    /// The mapping of lock names that contain slashes to nodes.
    public var names: Names
    /// The time at which a call that releases a lock returns.
    public var release: Release
    /// Whether stores of this process with the same servers, user and session timeout share one session.
    public var sharesSession: Bool

    /// The default port of ZooKeeper.
    public static let defaultPort = 2181
    /// The default of ``sessionTimeout``, with which holders outlast the replacement of a silent leader.
    public static let defaultSessionTimeout: Duration = .seconds(30)
    /// The shortest session that is accepted in place of ``defaultSessionTimeout``.
    private static let shortestDefaultSession: Duration = .seconds(10)
    /// The tick in the sample configuration of ZooKeeper's documentation.
    package static let usualTick: Duration = .seconds(2)
    /// The tick of servers whose configuration sets none (`ZooKeeperServer.DEFAULT_TICK_TIME`).
    public static let defaultTick: Duration = .seconds(3)
    /// The valid range of ``sessionTimeout``.
    ///
    /// The timeout must also be at least three ticks. Servers have limits of their own, by default 2 to 20 of their
    /// ticks.
    package static let sessionTimeouts: ClosedRange<Duration> = .milliseconds(400) ... .seconds(600)
    /// The default of ``timeout``.
    public static let defaultTimeout: Duration = .seconds(5)
    /// The valid range of ``timeout``.
    package static let timeouts: ClosedRange<Duration> = .milliseconds(10) ... .seconds(60)
    /// The maximum number of servers; an ensemble has three to seven voters, and can have observers.
    package static let maximumServers = 64

    /// Creates a configuration with default settings.
    ///
    /// - Parameter servers: The servers, each as `host:port`.
    public init(servers: [String] = ["127.0.0.1:\(ZooKeeperConfiguration.defaultPort)"]) {
        self.servers = servers
        self.root = ""
        self.user = nil
        self.password = nil
        self.sessionTimeout = Self.defaultSessionTimeout
        self.tick = nil
        self.timeout = Self.defaultTimeout
        self.layout = .curator
        self.names = .tree
        self.release = .confirmed
        self.sharesSession = true
    }

    /// Checks that all settings are valid.
    ///
    /// - Throws: ``LockError`` with code ``LockError/Code/invalidArgument`` if one is not.
    package func check() throws(LockError) {
        guard (1...Self.maximumServers).contains(self.servers.count) else {
            throw Self.invalid("it has \(self.servers.count) servers instead of 1 to \(Self.maximumServers)")
        }
        for server in self.servers {
            // The client library splits the list at commas and slashes, and takes the port from after the last colon.
            let isPlain = server.utf8.allSatisfy { $0 > 0x20 && $0 < 0x7F && $0 != UInt8(ascii: ",") }
            guard isPlain, !server.contains("/"), let colon = server.lastIndex(of: ":"), colon > server.startIndex,
                let port = Int(server[server.index(after: colon)...]), (1...65_535).contains(port)
            else { throw Self.invalid("a server is not host:port") }
        }
        guard Self.sessionTimeouts.contains(self.sessionTimeout) else {
            throw Self.invalid(
                "a session of \(self.sessionTimeout.brief) is outside \(Self.sessionTimeouts.lowerBound.brief) to "
                    + "\(Self.sessionTimeouts.upperBound.brief)"
            )
        }
        if let tick = self.tick, tick <= .zero || tick > Self.sessionTimeouts.upperBound {
            throw Self.invalid("a tick of \(tick.brief) must be above 0 and at most 600 s")
        }
        let tick = self.tick ?? Self.usualTick
        let shortest = tick * LeaderContact.fewestTicks
        guard self.sessionTimeout >= shortest else {
            let milliseconds = shortest.millisecondsRoundedUp
            let works = milliseconds % 1000 == 0 ? "\(milliseconds / 1000)s" : "\(milliseconds)ms"
            let advice = self.tick == nil ? "set the servers' tick if it is shorter, as in ?tick=500ms, or " : ""
            throw Self.invalid(
                "a session of \(self.sessionTimeout.brief) is too short for servers with a tick of "
                    + "\(tick.brief), since their leader hears of a session only twice in a tick; \(advice)use "
                    + "session=\(works)"
            )
        }
        guard Self.timeouts.contains(self.timeout) else {
            throw Self.invalid("a timeout of \(self.timeout.brief) is outside 10 ms to 60 s")
        }
        if let problem = LockPath.problem(withRoot: self.root) { throw Self.invalid(problem) }
        if let user = self.user {
            guard !user.isEmpty, !user.contains(":"), self.password != nil else {
                throw Self.invalid("a user needs a password, and its name must not contain a colon")
            }
        } else {
            guard self.password == nil else { throw Self.invalid("it has a password without a user") }
            guard self.access == .open else { throw Self.invalid("access=creator needs user:password@") }
        }
    }

    /// The shortest session timeout that the servers may grant.
    private var shortestSession: Duration {
        guard self.hasDefaultSession else { return self.sessionTimeout }
        return max(Self.shortestDefaultSession, (self.tick ?? .zero) * LeaderContact.fewestTicks)
    }

    /// An upper bound for the tick of the servers.
    var slowestTick: Duration {
        let session = self.shortestSession
        return self.tick ?? max(min(Self.defaultTick, session / LeaderContact.fewestTicks), session / 5)
    }

    static func invalid(_ reason: String) -> LockError {
        LockError(
            .invalidArgument,
            "this ZooKeeper address cannot be used: \(reason); write "
                + "zookeeper://[user:password@]host[:port][,host[:port]…][/path]"
        )
    }

    /// The settings that stores must have in common to share a session.
    var sessionSettings: SessionSettings {
        var generator = SystemRandomNumberGenerator()
        let credentials = self.user.flatMap { user in self.password.map { Secret(text: "\(user):\($0)") } }
        return SessionSettings(
            servers: self.servers,
            sessionTimeout: self.sessionTimeout,
            shortestTimeout: self.shortestSession,
            tick: self.slowestTick,
            credentials: credentials,
            usesCreatorACL: self.access == .creator,
            group: self.sharesSession ? 0 : generator.next()
        )
    }
}

extension ZooKeeperConfiguration: CustomStringConvertible, CustomDebugStringConvertible, CustomReflectable {
    /// The address as `zookeeper://host:port,host:port/path`, without the user and the password.
    public var description: String { "zookeeper://\(self.servers.joined(separator: ","))\(self.root)" }

    /// The same as ``description``.
    public var debugDescription: String { self.description }

    /// A mirror that contains only the description, so that `dump` does not print the password.
    public var customMirror: Mirror { Mirror(self, children: ["address": self.description]) }
}
