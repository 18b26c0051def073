// SPDX-License-Identifier: Apache-2.0

import HoldfastCore
import HoldfastRedis
import HoldfastSupport
import HoldfastZooKeeper

/// The URL of a store, as a user writes it.
///
/// The forms are `memory:`, `sqlite:PATH`, `redis://[USER[:PASSWORD]@]HOST[:PORT][,HOST[:PORT]…][/DATABASE]` and
/// `zookeeper://[USER:PASSWORD@]HOST[:PORT],…[/PATH]`; for caches also `file:DIRECTORY` and
/// those of ``CacheServerURL``. ``description`` never contains the user and the password.
package enum StoreURL: Sendable, Hashable {
    /// The memory of one process, for tests.
    case memory
    /// A SQLite file; `nil` stands for the default file of the user.
    case sqlite(path: String?)
    /// One Redis server, a majority of several servers, or a cluster. The string is the whole URL with its credentials.
    case redis(url: String)
    /// A ZooKeeper ensemble; the string is the whole URL with its credentials.
    case zookeeper(url: String)
    /// A directory with the entries of caches; no locks.
    case directory(path: String)
    /// Memcached, NATS or Hazelcast with the entries of caches; no locks.
    case cacheServer(CacheServerURL)

    /// What is wrong with a URL.
    ///
    /// It never contains the URL, which can include a password.
    package struct Problem: Error, CustomStringConvertible {
        /// One sentence for the user.
        package let description: String
    }

    /// The forms of a URL, for error messages.
    private static let forms =
        "memory:, sqlite:PATH, redis://HOST:PORT/DATABASE, redis://HOST,HOST,HOST, redis+sentinel://HOST,HOST,HOST/NAME, redis+cluster://HOST,HOST or zookeeper://HOST,HOST,HOST/PATH; for caches also file:, memcached://, nats:// or hazelcast://"

    /// Reads a URL.
    ///
    /// - Parameter text: The URL; white space, line breaks and quotation marks around it are ignored.
    /// - Throws: ``Problem``.
    package init(_ text: String) throws(Problem) {
        let text = URLText.trimmed(text)
        guard !text.isEmpty else { throw Problem(description: "the store's URL is empty; use \(Self.forms)") }
        guard !text.contains(where: \.isWhitespace) || text.lowercased().hasPrefix("sqlite:") else {
            throw Problem(description: "the store's URL has a space or a line end in the middle; give one URL")
        }
        guard let colon = text.firstIndex(of: ":") else {
            throw Problem(description: "the URL of the store has no scheme; use \(Self.forms)")
        }
        let scheme = text[..<colon].lowercased()
        let rest = text[text.index(after: colon)...]
        switch scheme {
        case "memory":
            guard rest.isEmpty else {
                throw Problem(description: "the URL of the memory store is `memory:`, with nothing after it")
            }
            self = .memory
        case "sqlite": self = .sqlite(path: try Self.path(String(rest)))
        case "redis+unix", "unix", "redis+sentinel", "redis-sentinel", "rediss+sentinel", "redis+cluster",
            "redis-cluster", "rediss+cluster":
            do throws(LockError) { _ = try RedisConfiguration(url: text) } catch {
                throw Problem(description: error.message)
            }
            self = .redis(url: text)
        case "redis", "rediss": self = .redis(url: try Self.server(text, after: rest))
        case "zookeeper", "zk", "zookeepers", "zks": self = .zookeeper(url: try Self.ensemble(text))
        case "file":
            guard let path = try Self.path(rest.hasSuffix("/") ? String(rest.dropLast()) : String(rest)) else {
                throw Problem(description: "the URL of the file cache has no directory; use file:/DIRECTORY")
            }
            self = .directory(path: path)
        default:
            if let url = try CacheServerURL(text, scheme: scheme) {
                self = .cacheServer(url)
                return
            }
            if rest.prefix(while: { $0 != "/" }).allSatisfy(\.isNumber),
                scheme.contains(where: { ".0123456789".contains($0) })
                    || scheme == "localhost"
            {
                throw Problem(description: "the store's URL has no scheme; for a Redis server, put redis:// before it")
            }
            // Other text before the colon can be a password.
            let isScheme = scheme.count <= 32 && scheme.allSatisfy { $0.isASCII && ($0.isLetter || "+.-".contains($0)) }
            let shown = isScheme ? "scheme '\(scheme)' in the URL of the store" : "kind of store"
            throw Problem(description: "unknown \(shown); use \(Self.forms)")
        }
    }

    /// The kind of store.
    package var scheme: String {
        switch self {
        case .memory: "memory"
        case .sqlite: "sqlite"
        case .redis: "redis"
        case .zookeeper: "zookeeper"
        case .directory: "file"
        case .cacheServer(let url): url.kind.rawValue
        }
    }

    /// The store for the locks of a cache in this store.
    package var locks: StoreURL {
        if case .directory(let path) = self { .sqlite(path: path + "/locks.db") } else { self }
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
        case .cacheServer(let url): url.text
        }
    }

    private static func path(_ text: String) throws(Problem) -> String? {
        var path = try Self.withoutSettings(text)
        if path.hasPrefix("//") {
            path.removeFirst(2)
            guard path.hasPrefix("/") else {
                throw Problem(description: "the URL of a file has no host; use sqlite:PATH or sqlite:///PATH")
            }
        }
        guard !path.hasPrefix("~") else {
            throw Problem(
                description: "the shell did not expand the ~ in the path; use the full path"
            )
        }
        guard path.isEmpty || path.hasPrefix("/") || path.hasPrefix("./") || path.hasPrefix("../") else {
            // Two jobs that start in different directories must use the same file.
            throw Problem(
                description: "the path is relative; use the full path, or begin with ./ for the "
                    + "current directory"
            )
        }
        guard !path.contains("\0") else { throw Problem(description: "the path contains a NUL") }
        guard !path.hasSuffix("/") else {
            throw Problem(description: "the path is a directory; add a file name, such as locks.db")
        }
        return path.isEmpty ? nil : path
    }

    /// The path without options such as `?mode=rwc`, which other programs use and which change nothing here.
    private static func withoutSettings(_ text: String) throws(Problem) -> String {
        guard let question = text.lastIndex(of: "?") else { return text }
        let settings = text[text.index(after: question)...].split(separator: "&")
        // A question mark that is not followed by options is a part of the file name.
        guard settings.allSatisfy({ $0.contains("=") && !$0.contains("/") }) else { return text }
        for setting in settings {
            guard ["mode=rwc", "mode=rw", "cache=shared", "cache=private"].contains(setting) else {
                throw Problem(
                    description: "a SQLite URL has no options; remove the ? and what follows it"
                )
            }
        }
        return String(text[..<question])
    }

    private static func server(_ url: String, after rest: Substring) throws(Problem) -> String {
        guard rest.hasPrefix("//") else {
            throw Problem(description: "a Redis URL has the form redis://HOST:PORT/DATABASE")
        }
        guard let authority = Self.authority(of: url), !authority.isEmpty else {
            throw Problem(description: "the Redis URL has no host; use redis://HOST:PORT/DATABASE")
        }
        if let user = url.lastIndex(of: "@"), user > authority.endIndex {
            throw Problem(
                description: "the Redis URL has an @ after its host; in a user name or password, write @ as "
                    + "%40, / as %2F, ? as %3F, # as %23 and : as %3A"
            )
        }
        guard RedisQuorumConfiguration.names(severalIn: url) else { return url }
        do throws(LockError) {
            _ = try RedisQuorumConfiguration(url: url)
            return url
        } catch {
            throw Problem(description: error.message)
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
        case .cacheServer(let url): url.description
        case .redis(let url): Self.description(ofRedis: url)
        case .zookeeper(let url):
            "zookeeper://\(Self.authority(of: url).map(String.init) ?? "")\(Self.path(after: url))"
        }
    }
}
