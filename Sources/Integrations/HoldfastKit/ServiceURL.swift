// SPDX-License-Identifier: Apache-2.0

import HoldfastCore
import HoldfastRedis
import HoldfastSystem

/// The URL of a store that a `HoldfastService` can use, as a user writes it; `holdfast --store` reads the same forms.
package enum ServiceURL: Sendable {
    /// The memory of one process.
    case memory
    /// A SQLite file with locks; `nil` stands for the default file of the user.
    case sqlite(path: String?)
    /// A directory with the entries of caches, and a SQLite file with locks.
    case directory(path: String)
    /// One Redis server, several servers, Sentinel or a cluster. The string is the whole URL with its credentials.
    case redis(url: String)
    /// A PostgreSQL database. The string is the whole URL with its credentials, and is not checked yet.
    case postgres(url: String)
    /// A ZooKeeper ensemble. The string is the whole URL with its credentials, and is not checked yet.
    case zookeeper(url: String)
    /// A URL with another scheme, which is in lower case.
    case other(url: String, scheme: String)

    /// What is wrong with a URL.
    ///
    /// It never contains the URL, which can include a password.
    package struct Problem: Error, CustomStringConvertible {
        /// One sentence for the user.
        package let description: String

        package init(description: String) { self.description = description }
    }

    /// Reads a URL.
    ///
    /// - Parameters:
    ///   - text: The URL; white space, line breaks and quotation marks around it are ignored.
    ///   - forms: The forms that the caller accepts, for error messages.
    /// - Throws: ``Problem``.
    package init(_ text: String, forms: String) throws(Problem) {
        let text = URLText.trimmed(text)
        guard !text.isEmpty else { throw Problem(description: "the store's URL is empty; use \(forms)") }
        let isPath = ["sqlite:", "file:"].contains { text.lowercased().hasPrefix($0) }
        guard isPath || !text.contains(where: \.isWhitespace) else {
            throw Problem(description: "the store's URL has a space or a line end in the middle; give one URL")
        }
        guard let colon = text.firstIndex(of: ":") else {
            throw Problem(description: "the URL of the store has no scheme; use \(forms)")
        }
        let scheme = text[..<colon].lowercased()
        let rest = text[text.index(after: colon)...]
        switch scheme {
        case "memory":
            guard rest.isEmpty else {
                throw Problem(description: "the URL of the memory store is `memory:`, with nothing after it")
            }
            self = .memory
        case "sqlite": self = .sqlite(path: try Self.path(String(rest), scheme: scheme))
        case "redis+unix", "unix", "redis+sentinel", "redis-sentinel", "rediss+sentinel", "redis+cluster",
            "redis-cluster", "rediss+cluster":
            do throws(LockError) { _ = try RedisConfiguration(url: text) } catch {
                throw Problem(description: error.message)
            }
            self = .redis(url: text)
        case "redis", "rediss": self = .redis(url: try Self.server(text, after: rest))
        case "postgres", "postgresql", "postgres+tcp", "postgresql+tcp", "postgres+uds", "postgresql+uds":
            self = .postgres(url: text)
        case "zookeeper", "zk", "zookeepers", "zks": self = .zookeeper(url: text)
        case "file":
            guard let path = try Self.path(String(rest.dropLast(rest.hasSuffix("/") ? 1 : 0)), scheme: scheme) else {
                throw Problem(description: "the URL of the file cache has no directory; use file:/DIRECTORY")
            }
            self = .directory(path: path)
        default: self = .other(url: text, scheme: scheme)
        }
    }

    /// The file with the locks of a directory.
    package static func lockFile(in directory: String) -> String { directory + "/locks.db" }

    /// The problem of a URL whose scheme the caller does not know.
    package static func unknown(_ url: String, scheme: String, forms: String) -> Problem {
        let rest = url.drop { $0 != ":" }.dropFirst()
        if rest.prefix(while: { $0 != "/" }).allSatisfy(\.isNumber),
            scheme.contains(where: { ".0123456789".contains($0) })
                || scheme == "localhost"
        {
            return Problem(description: "the store's URL has no scheme; for a Redis server, put redis:// before it")
        }
        // Other text before the colon can be a password.
        let isScheme = scheme.count <= 32 && scheme.allSatisfy { $0.isASCII && ($0.isLetter || "+.-".contains($0)) }
        let shown = isScheme ? "scheme '\(scheme)' in the URL of the store" : "kind of store"
        return Problem(description: "unknown \(shown); use \(forms)")
    }

    private static func path(_ text: String, scheme: String) throws(Problem) -> String? {
        var path = try Self.withoutSettings(text, scheme: scheme)
        if path.hasPrefix("//") {
            path.removeFirst(2)
            guard path.hasPrefix("/") else {
                throw Problem(description: "the URL of a file has no host; use \(scheme):PATH or \(scheme):///PATH")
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
    private static func withoutSettings(_ text: String, scheme: String) throws(Problem) -> String {
        guard let question = text.lastIndex(of: "?") else { return text }
        let settings = text[text.index(after: question)...].split(separator: "&")
        // A question mark that is not followed by options is a part of the file name.
        guard settings.allSatisfy({ $0.contains("=") && !$0.contains("/") }) else { return text }
        for setting in settings {
            guard ["mode=rwc", "mode=rw", "cache=shared", "cache=private"].contains(setting) else {
                throw Problem(
                    description:
                        "a \(scheme == "file" ? "file" : "SQLite") URL has no options; remove the ? and what follows it"
                )
            }
        }
        return String(text[..<question])
    }

    private static func server(_ url: String, after rest: Substring) throws(Problem) -> String {
        guard rest.hasPrefix("//") else {
            throw Problem(description: "a Redis URL has the form redis://HOST:PORT/DATABASE")
        }
        guard let authority = URLParts(url)?.hostList, !authority.isEmpty else {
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
}
