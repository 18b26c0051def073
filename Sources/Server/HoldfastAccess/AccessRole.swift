// SPDX-License-Identifier: Apache-2.0

/// Something that a client of the server can be allowed to do.
public enum AccessPermission: String, Sendable, Hashable, CaseIterable {
    /// See names of locks and caches, holders, waiters and statistics.
    case seeNames = "see names"
    /// See values in caches.
    case seeValues = "see values"
    /// Take locks, and renew and release the own ones.
    case lock
    /// Revoke locks of others, run and pause jobs, remove keys of caches, and invalidate caches.
    case operate
    /// List, create and revoke the tokens of clients.
    case administer
    /// Read the metrics.
    case scrape
}

/// What a client of the server is for.
///
/// | role | see names | see values | lock | operate | administer | scrape |
/// |---|---|---|---|---|---|---|
/// | viewer | yes | | | | | |
/// | reader | yes | yes | | | | |
/// | locker | yes | | yes | | | |
/// | operator | yes | | yes | yes | | |
/// | administrator | yes | yes | yes | yes | yes | yes |
/// | scraper | | | | | | yes |
public enum AccessRole: String, Sendable, Hashable, CaseIterable {
    /// Sees locks and their holders.
    case viewer
    /// A viewer with the permission ``AccessPermission/seeValues``.
    case reader
    /// Takes locks: a program or a pipeline.
    case locker
    /// Helps when something is stuck: revokes locks and invalidates caches, without seeing values.
    case `operator`
    /// May do everything.
    case administrator
    /// Reads the metrics and nothing else: Prometheus.
    case scraper

    /// What the role allows.
    public var permissions: Set<AccessPermission> {
        switch self {
        case .viewer: [.seeNames]
        case .reader: [.seeNames, .seeValues]
        case .locker: [.seeNames, .lock]
        case .operator: [.seeNames, .lock, .operate]
        case .administrator: Set(AccessPermission.allCases)
        case .scraper: [.scrape]
        }
    }

    /// Whether the role can be limited to some names.
    ///
    /// The configuration of the server and its metrics have no parts that belong to a name.
    package var hasPatterns: Bool { self.permissions.isDisjoint(with: AccessPermission.ofServer) }
}

extension AccessPermission {
    /// The permissions that concern the server as a whole.
    static let ofServer: Set<AccessPermission> = [.administer, .scrape]
}
