// SPDX-License-Identifier: Apache-2.0

import HoldfastCore
package import HoldfastKit
package import HoldfastPostgresClient
import HoldfastRedis
import HoldfastSystem
import HoldfastZooKeeper

/// The URL of a store, as a user writes it.
///
/// The forms are `memory:`, `sqlite:PATH`, `redis://[USER[:PASSWORD]@]HOST[:PORT][,HOST[:PORT]…][/DATABASE]`,
/// `postgres://…`, `zookeeper://[USER:PASSWORD@]HOST[:PORT],…[/PATH]` and `file:DIRECTORY`; for caches also
/// those of ``CacheServerURL``. ``description`` never contains the user and the password.
package enum StoreURL: Sendable, Hashable {
    /// The memory of one process, for tests.
    case memory
    /// A SQLite file; `nil` stands for the default file of the user.
    case sqlite(path: String?)
    /// One Redis server, a majority of several servers, or a cluster. The string is the whole URL with its credentials.
    case redis(url: String)
    /// A PostgreSQL database.
    case postgres(PostgresURL)
    /// A ZooKeeper ensemble; the string is the whole URL with its credentials.
    case zookeeper(url: String)
    /// A directory with the entries of caches, and a SQLite file with locks.
    case directory(path: String)
    /// Memcached, NATS or Hazelcast with the entries of caches; no locks.
    case cacheServer(CacheServerURL)

    /// What is wrong with a URL.
    package typealias Problem = ServiceURL.Problem

    /// The forms of a URL, for error messages.
    private static let forms = StoreKind.all.forms

    /// Reads a URL.
    ///
    /// - Parameter text: The URL; white space, line breaks and quotation marks around it are ignored.
    /// - Throws: ``Problem``.
    package init(_ text: String) throws(Problem) {
        switch try ServiceURL(text, forms: Self.forms) {
        case .memory: self = .memory
        case .sqlite(let path): self = .sqlite(path: path)
        case .directory(let path): self = .directory(path: path)
        case .redis(let url): self = .redis(url: url)
        case .postgres(let url):
            do { self = .postgres(try PostgresURL(url)) } catch { throw Problem(description: error.message) }
        case .zookeeper(let url): self = .zookeeper(url: try Self.ensemble(url))
        case .other(let url, let scheme):
            guard let server = try CacheServerURL(url, scheme: scheme) else {
                throw ServiceURL.unknown(url, scheme: scheme, forms: Self.forms)
            }
            self = .cacheServer(server)
        }
    }

    /// The URL as `HoldfastKit` knows it.
    var shared: ServiceURL {
        switch self {
        case .memory: .memory
        case .sqlite(let path): .sqlite(path: path)
        case .redis(let url): .redis(url: url)
        case .directory(let path): .directory(path: path)
        case .zookeeper(let url): .zookeeper(url: url)
        case .postgres, .cacheServer: .other(url: self.text, scheme: self.scheme)
        }
    }

    /// Whether the store keeps locks.
    package var keepsLocks: Bool { self.has(.locks) }
    /// Whether the store keeps caches that other processes can reach.
    package var keepsCaches: Bool { self.has(.caches) }

    func has(_ ability: StoreKind.Ability) -> Bool {
        StoreKind.with(ability).contains { $0.form.hasPrefix("\(self.scheme):") }
    }

    /// The kind of store.
    package var scheme: String {
        switch self {
        case .memory: "memory"
        case .sqlite: "sqlite"
        case .redis: "redis"
        case .postgres: "postgres"
        case .zookeeper: "zookeeper"
        case .directory: "file"
        case .cacheServer(let url): url.kind.rawValue
        }
    }

    /// The store for the locks of a cache in this store.
    package var locks: StoreURL {
        if case .directory(let path) = self { .sqlite(path: ServiceURL.lockFile(in: path)) } else { self }
    }

    /// The URL with its credentials, for the environment of a worker process; never for output.
    package var text: String {
        switch self {
        case .memory: "memory:"
        // Two slashes at the start of a path would be read as the start of a host.
        case .sqlite(let path?) where path.hasPrefix("//"), .directory(let path) where path.hasPrefix("//"):
            "\(self.scheme)://\(path)"
        case .sqlite, .directory: self.description
        case .redis(let url), .zookeeper(let url): url
        case .postgres(let url): url.text
        case .cacheServer(let url): url.text
        }
    }

    /// The path after the host, without the options; empty if it can contain an unescaped password.
    private static func path(after url: String) -> Substring {
        let path = URLParts(url)?.path ?? ""
        return path.contains("@") ? "" : path
    }

    private static func ensemble(_ url: String) throws(Problem) -> String {
        do throws(LockError) {
            _ = try ZooKeeperConfiguration(url: url)
            return url
        } catch {
            throw Problem(description: error.message)
        }
    }

    /// Whether a Redis URL has a port and no host, most likely because a variable was empty.
    static func namesNoHost(_ url: String) -> Bool {
        url.lowercased().hasPrefix("redis") && Self.authority(of: url)?.hasPrefix(":") == true
    }

    /// The host and the port, without the user and the password.
    private static func authority(of url: String) -> Substring? { URLParts(url)?.hostList }
}

extension StoreURL: CustomStringConvertible {
    /// A Redis URL without the user and the password, with what else decides whether two programs share their locks.
    private static func description(ofRedis url: String) -> String {
        let scheme = url.lowercased().hasPrefix("rediss:") ? "rediss" : "redis"
        let servers = "\(scheme)://\(Self.authority(of: url).map(String.init) ?? "")"
        guard let known = try? RedisConfiguration(url: url) else { return servers }
        if known.socketPath != nil || known.sentinels != nil || known.cluster != nil { return known.description }
        guard !RedisQuorumConfiguration.names(severalIn: url) else { return servers }
        let database = known.database == 0 ? "" : "/\(known.database)"
        let prefix = known.prefix.isEmpty ? "" : "?prefix=\(known.prefix)"
        return servers + database + prefix
    }

    /// The URL without the user and the password, for output.
    package var description: String {
        switch self {
        case .memory: self.text
        case .sqlite(let path): "sqlite:\(path ?? "")"
        case .directory(let path): "file:\(path)"
        case .postgres(let url): url.description
        case .cacheServer(let url): url.description
        case .redis(let url): Self.description(ofRedis: url)
        case .zookeeper(let url):
            "zookeeper://\(Self.authority(of: url).map(String.init) ?? "")\(Self.path(after: url))"
        }
    }
}
