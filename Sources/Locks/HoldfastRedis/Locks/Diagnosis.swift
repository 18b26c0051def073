// SPDX-License-Identifier: Apache-2.0

package import HoldfastCore
import HoldfastRedisClient

/// Evaluates the reply to `INFO` for the use of a server for locks.
///
/// The type has no side effects.
package enum Diagnosis {
    /// Returns the findings for a reply to `INFO`.
    ///
    /// - Parameters:
    ///   - info: The reply.
    ///   - allowsEviction: Whether the URL accepts a server that evicts keys.
    ///   - failsOver: Whether Sentinels or a cluster replace this master when it fails.
    ///   - waitsForReplicas: Whether grants wait for replicas.
    /// - Returns: The findings.
    package static func findings(
        info: String,
        allowsEviction: Bool = true,
        failsOver: Bool = false,
        waitsForReplicas: Bool = false
    ) -> [Finding] {
        [
            Self.version(info), Self.role(info, failsOver: failsOver, waitsForReplicas: waitsForReplicas),
            Self.memory(info, allowsEviction: allowsEviction),
            Self.persistence(info),
        ]
    }

    /// Returns a finding if a node is sending or receiving slots, from its reply to `CLUSTER NODES`.
    package static func openSlots(nodes: String) -> Finding? {
        let slots = nodes.split(whereSeparator: \.isWhitespace).filter { $0.hasPrefix("[") }.map {
            $0.dropFirst().prefix(while: \.isNumber)
        }
        guard !slots.isEmpty else { return nil }
        return Finding(
            name: "open slots",
            value: slots.prefix(10).joined(separator: ", "),
            severity: .warning,
            advice: "locks and jobs there can fail until the slot has moved; finish a resharding that has stopped with "
                + "redis-cli --cluster fix"
        )
    }

    /// Returns a duration in milliseconds with two decimals.
    package static func milliseconds(_ duration: Duration) -> String {
        let hundredths = duration.nanoseconds / 10_000
        let fraction = abs(hundredths % 100)
        return "\(hundredths < 0 ? "-" : "")\(abs(hundredths / 100)).\(fraction < 10 ? "0" : "")\(fraction) ms"
    }

    private static func version(_ info: String) -> Finding {
        let version = ServerVersion(info: info)
        return Finding(
            name: "version",
            value: version.description,
            severity: version.isTooOld ? .problem : .ok,
            advice: version.isTooOld ? "Holdfast needs Redis 6.2 or later, or Valkey" : nil
        )
    }

    private static func role(_ info: String, failsOver: Bool, waitsForReplicas: Bool) -> Finding {
        guard Handshake.field("role", of: info) != "slave" else {
            return Finding(name: "role", value: "replica", severity: .problem, advice: "connect to the master")
        }
        let replicas = Handshake.field("connected_slaves", of: info) ?? "0"
        let advice: String? =
            if replicas == "0" {
                failsOver ? "no server can take over when this master fails; add a replica" : nil
            } else {
                waitsForReplicas ? nil : "a failover may lose the newest locks; add replicas=1 to the URL"
            }
        return Finding(
            name: "role",
            value: "master with \(replicas) replicas",
            severity: advice == nil ? .ok : .warning,
            advice: advice
        )
    }

    private static func memory(_ info: String, allowsEviction: Bool) -> Finding {
        // Unless the URL accepts eviction, the connection has read a policy that `INFO` lacks with `CONFIG GET`.
        let policy = Handshake.field("maxmemory_policy", of: info) ?? (allowsEviction ? "unknown" : "noeviction")
        let limit = Handshake.field("maxmemory_human", of: info) ?? "unknown"
        let isSafe = policy == "noeviction"
        return Finding(
            name: "eviction",
            value: "\(policy), maxmemory \(limit)",
            // New connections refuse such a server.
            severity: isSafe ? .ok : allowsEviction ? .warning : .problem,
            advice: isSafe
                ? nil
                : "the server may drop locks when memory is short; set maxmemory-policy noeviction (with a hoster in the "
                    + "settings or the parameter group of the server)"
        )
    }

    private static func persistence(_ info: String) -> Finding {
        let appends = Handshake.field("aof_enabled", of: info) == "1"
        return Finding(
            name: "persistence",
            value: appends ? "append-only file" : "snapshots at most",
            severity: appends ? .ok : .warning,
            advice: appends ? nil : "a restart frees locks that are held; holders learn it when they renew"
        )
    }
}
