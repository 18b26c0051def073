// SPDX-License-Identifier: Apache-2.0

/// The process that answers on a connection.
///
/// A server that was restarted is another process: it has forgotten all items, and its CAS values begin anew.
package struct MemcachedProcess: Sendable, Hashable {
    /// The version of a server.
    package struct Version: Sendable, Hashable, Comparable, CustomStringConvertible {
        /// The first number, such as 1.
        package let major: Int
        /// The second number, such as 6.
        package let minor: Int
        /// The third number, such as 18.
        package let patch: Int

        /// Parses a version such as `1.6.18`; other text after the numbers is ignored.
        ///
        /// - Parameter text: The version string.
        package init?(_ text: String) {
            let parts = text.split(separator: ".", maxSplits: 2).map { Int($0.prefix { $0.isASCII && $0.isNumber }) }
            let numbers = parts.compactMap(\.self)
            guard numbers.count == 3 else { return nil }
            (self.major, self.minor, self.patch) = (numbers[0], numbers[1], numbers[2])
        }

        /// Whether the server understands ``MetaGet/knownCAS``, which came with 1.6.40.
        package var leavesOutKnownValues: Bool { (self.major, self.minor, self.patch) >= (1, 6, 40) }

        /// Whether one version is older than another.
        package static func < (left: Self, right: Self) -> Bool {
            (left.major, left.minor, left.patch) < (right.major, right.minor, right.patch)
        }

        /// The numbers with dots.
        package var description: String { "\(self.major).\(self.minor).\(self.patch)" }
    }

    /// The version.
    package let version: Version
    /// When the process started, in seconds since 1970 by its own clock.
    package let startedAt: UInt64
    /// The process id.
    package let pid: Int

    /// The oldest version that the client works with: that of Debian 12.
    private static let oldest = "1.6.18"

    /// Creates a description from the answers of a server.
    ///
    /// - Parameters:
    ///   - text: The answer to `version`.
    ///   - statistics: The answer to `stats`.
    /// - Throws: ``MemcachedError`` if the server is too old, or does not describe itself.
    init(version text: String, statistics: [String: String]) throws(MemcachedError) {
        guard let version = Version(text), let oldest = Version(Self.oldest) else {
            throw MemcachedError(
                .unreadable,
                message: "the server does not tell its version; check that it is Memcached"
            )
        }
        guard version >= oldest else {
            throw MemcachedError(
                .refused,
                message: "the Memcached server has version \(version); \(oldest) or a newer one is needed"
            )
        }
        guard let time = statistics["time"].flatMap({ UInt64($0) }),
            let uptime = statistics["uptime"].flatMap({ UInt64($0) }), uptime <= time,
            let pid = statistics["pid"].flatMap({ Int($0) })
        else {
            throw MemcachedError(
                .unreadable,
                message: "the server does not tell since when it runs; check that it is Memcached and no proxy"
            )
        }
        self.version = version
        self.startedAt = time - uptime
        self.pid = pid
    }
}

/// The answers to commands that were sent together.
package struct MemcachedAnswer: Sendable {
    /// An answer for each command, in order.
    package let replies: [MemcachedReply]
    /// The process that gave them.
    package let process: MemcachedProcess
}
