// SPDX-License-Identifier: Apache-2.0

package import HoldfastCore

/// The version and mode that a server reports.
package struct ServerVersion: Sendable, Hashable {
    /// The first version with all commands that the scripts use.
    private static let oldest = [6, 2]
    /// The first version in which `min-replicas-to-write` applies to the writes of scripts.
    private static let firstHeedingReplicas = [7]

    /// The version of Redis, or the one that the server is compatible with.
    package let redis: String?
    /// The version of Valkey; `nil` for other servers.
    package let valkey: String?
    /// `standalone`, `cluster` or `sentinel`.
    package let mode: String?

    /// Creates the version of a server that reports nothing.
    package init() { self.init(info: "") }

    /// Parses a reply to `INFO server` or `INFO`.
    package init(info: String) {
        self.redis = Handshake.field("redis_version", of: info)
        self.valkey = Handshake.field("valkey_version", of: info)
        self.mode = Handshake.field("redis_mode", of: info) ?? Handshake.field("server_mode", of: info)
    }

    /// Whether the server lacks commands that locks need; `false` if the version is unknown.
    package var isTooOld: Bool { self.isBefore(Self.oldest) }

    /// Whether `min-replicas-to-write` applies to scripts.
    package var heedsReplicas: Bool { !self.isBefore(Self.firstHeedingReplicas) }

    /// The reason why the server cannot store locks; `nil` if it can.
    package var refusal: LockError? {
        if self.mode == "sentinel" {
            return LockError(
                .storeRefused,
                "this is a Sentinel, which keeps no locks; write redis+sentinel://HOST:PORT/NAME-OF-THE-MASTER"
            )
        }
        guard self.isTooOld else { return nil }
        return LockError(
            .storeRefused,
            "\(self) is too old: Holdfast needs Redis 6.2 or later, or Valkey; update the server"
        )
    }

    private func isBefore(_ version: [Int]) -> Bool {
        let numbers = (self.redis ?? "").split(separator: ".").prefix(version.count).map { Int($0) ?? .max }
        return !numbers.isEmpty && numbers.lexicographicallyPrecedes(version)
    }
}

extension ServerVersion: CustomStringConvertible {
    /// `Redis 7.0.15`, `Valkey 9.1.2`, or `unknown`.
    package var description: String {
        self.valkey.map { "Valkey \($0)" } ?? self.redis.map { "Redis \($0)" } ?? "unknown"
    }
}
