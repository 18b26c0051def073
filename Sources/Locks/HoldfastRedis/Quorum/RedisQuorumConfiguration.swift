// SPDX-License-Identifier: Apache-2.0

public import HoldfastCore
public import HoldfastRedisClient
import HoldfastSystem

/// The addresses and options of several independent Redis masters, a majority of which decides (Redlock).
public struct RedisQuorumConfiguration: Sendable, Hashable {
    /// The servers.
    ///
    /// All must have the same prefix. Their timeout is that of a call to one server.
    public var servers: [RedisConfiguration]
    /// How long a server must have been up before its votes count, and the longest lease; `nil` for no guard.
    ///
    /// A server that restarts without its data has lost its locks. When it has been up for longer than any lease, all
    /// the locks it lost have expired. Without the guard, one restart can allow two holders of the same lock. A server
    /// that was emptied, as by `FLUSHALL`, waits for the same time.
    public var restartGuard: Duration?
    /// Whether calls wait for all reachable servers instead of a majority, for comparisons in tests.
    package var waitsForAll = false

    /// The default of ``restartGuard``.
    public static let defaultRestartGuard: Duration = .seconds(60)
    /// The range of ``restartGuard``.
    package static let restartGuards: ClosedRange<Duration> = .seconds(1) ... .seconds(86_400)
    /// How many servers are possible.
    package static let serverCounts = 3...15

    /// Creates a configuration with defaults for some servers.
    ///
    /// - Parameter servers: The servers. Use an odd number: four servers tolerate no more failures than three.
    public init(servers: [RedisConfiguration]) {
        self.servers = servers
        self.restartGuard = Self.defaultRestartGuard
    }

    /// Creates a configuration from a URL with several hosts.
    ///
    /// The form is `redis://[user:password@]host[:port],host[:port],host[:port][/database][?setting=value&…]`. User,
    /// password, database and settings apply to all hosts. The settings are those of ``RedisConfiguration/init(url:)``
    /// and `guard`, which sets ``restartGuard`` (in seconds, or with a unit; `off` for none).
    ///
    /// - Parameter url: The URL. Errors never quote it, because it may contain a password.
    /// - Throws: ``LockError`` with code ``LockError/Code/invalidArgument`` or ``LockError/Code/unsupported``.
    public init(url: String) throws(LockError) {
        var (hosts, before, after) = try RedisConfiguration.split(url)
        var guardText: String?
        if let question = after.firstIndex(of: "?") {
            let settings = after[after.index(after: question)...].split(separator: "&")
            let kept = settings.filter { !$0.hasPrefix("guard=") }
            if let last = settings.last(where: { $0.hasPrefix("guard=") }) { guardText = String(last.dropFirst(6)) }
            after = after[..<question] + (kept.isEmpty ? "" : "?\(kept.joined(separator: "&"))")
        }
        if hosts.last?.isEmpty == true { hosts.removeLast() }
        var servers: [RedisConfiguration] = []
        for host in hosts {
            guard !host.isEmpty else { throw RedisConfiguration.invalid("there is nothing between two commas") }
            servers.append(try RedisConfiguration(url: "\(before)\(host)\(after)"))
        }
        self.init(servers: servers)
        switch guardText {
        case nil: break
        case "off": self.restartGuard = nil
        case let text?:
            guard let duration = URLText.duration(text) else {
                throw RedisConfiguration.invalid("guard must be like 60s or 5m, or off")
            }
            self.restartGuard = duration
        }
        try self.check()
    }

    /// Returns whether a URL lists several independent masters.
    package static func names(severalIn url: String) -> Bool { RedisConfiguration.namesSeveralMasters(url) }

    /// Checks the settings.
    package func check() throws(LockError) {
        for server in self.servers { try server.check() }
        guard Self.serverCounts.contains(self.servers.count) else {
            throw RedisConfiguration.invalid(
                "a majority needs \(Self.serverCounts.lowerBound) to \(Self.serverCounts.upperBound) servers, not "
                    + "\(self.servers.count)"
            )
        }
        guard self.servers.allSatisfy({ !$0.offersExecutor }) else {
            throw RedisConfiguration.invalid(
                "executor=loop is for one server: a majority answers on several connections"
            )
        }
        let addresses = self.servers.map(\.displayAddress)
        guard Set(addresses).count == addresses.count else {
            throw RedisConfiguration.invalid("a server is named twice, and would vote twice")
        }
        guard Set(self.servers.map(\.prefix)).count == 1 else {
            throw RedisConfiguration.invalid("all servers of a majority must have the same prefix")
        }
        if let time = self.restartGuard, !Self.restartGuards.contains(time) {
            let (shortest, longest) = (Self.restartGuards.lowerBound.brief, Self.restartGuards.upperBound.brief)
            throw RedisConfiguration.invalid("a guard of \(time.brief) is outside \(shortest) to \(longest)")
        }
    }
}

extension RedisQuorumConfiguration: CustomStringConvertible, CustomDebugStringConvertible, CustomReflectable {
    /// `redis://host:port,host:port,host:port/database`, without user and password.
    public var description: String {
        let scheme = self.servers.contains { $0.tls == nil } ? "redis" : "rediss"
        return
            "\(scheme)://\(self.servers.map(\.displayAddress).joined(separator: ","))/\(self.servers.first?.database ?? 0)"
    }

    /// The same as ``description``.
    public var debugDescription: String { self.description }

    /// Contains only the description, so that `dump` does not show the password.
    public var customMirror: Mirror { Mirror(self, children: ["address": self.description]) }
}
