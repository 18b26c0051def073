// SPDX-License-Identifier: Apache-2.0

public import HoldfastCore
import HoldfastRedisClient
import HoldfastSystem

extension RedisLockStore: DiagnosableStore {
    /// The number of measured round trips.
    private static var pings: Int { 5 }
    /// The limit for a warning about slow round trips.
    ///
    /// With a slower one, a lease of one second has little time for renewals.
    private static var slowRoundTrip: Duration { .milliseconds(20) }
    /// The limit for a warning about different clocks.
    ///
    /// Only fencing tokens after a failover depend on the clocks.
    private static var largestClockOffset: Duration { .seconds(1) }

    private static var leastPermissions: String { "least permissions" }

    /// Whether Sentinels or a cluster replace the master when it fails.
    private var failsOver: Bool { self.configuration.sentinels != nil || self.configuration.isClusterNode }

    /// Checks the configuration of the servers; see ``DiagnosableStore/diagnose()``.
    ///
    /// Takes about ten round trips, on a cluster for each master. Settings that the user has no permission to read are
    /// reported as unknown, not as problems.
    ///
    /// - Returns: The findings, the most fundamental ones first.
    public func diagnose() async -> [Finding] {
        switch self.servers {
        case .one(let master): await self.diagnose(master)
        case .cluster(let cluster): await self.diagnose(cluster)
        }
    }

    private func diagnose(_ master: RedisMaster) async -> [Finding] {
        let server = Finding(name: "server", value: self.configuration.description)
        let latency: Duration
        do {
            latency = try await self.medianRoundTrip()
        } catch {
            return [
                Finding(
                    name: "server",
                    value: self.configuration.description,
                    severity: .problem,
                    advice: (error as? LockError)?.message ?? "the server does not answer"
                )
            ]
        }
        var findings = [server, Self.latency(latency)]
        findings.append(await self.clockOffset(roundTrip: latency))
        do {
            let reply = try await self.client.run(["INFO"])
            findings += Diagnosis.findings(
                info: reply.text ?? "",
                allowsEviction: self.configuration.allowsEviction,
                failsOver: self.failsOver,
                waitsForReplicas: self.configuration.replicas > 0
            )
        } catch {
            findings.append(Self.unseen("settings", error: error, permission: "+info"))
        }
        findings.append(await self.minimumReplicas())
        findings += await self.configuration.isClusterNode ? self.openSlots() : [self.keyspace()]
        findings.append(self.permissions())
        findings.append(await self.messages(master))
        return findings
    }

    /// Checks the cluster as a whole, and then each master.
    private func diagnose(_ cluster: RedisCluster) async -> [Finding] {
        let masters: [RedisMaster]
        do {
            masters = try await cluster.masters()
        } catch {
            return [
                Finding(
                    name: "cluster",
                    value: self.configuration.description,
                    severity: .problem,
                    advice: error.message
                )
            ]
        }
        let isWhole = cluster.covered == RedisSlot.count
        var findings = [
            Finding(
                name: "cluster",
                value: "\(masters.count) masters, \(cluster.covered) of \(RedisSlot.count) slots",
                severity: isWhole ? .ok : .problem,
                advice: isWhole
                    ? nil
                    : cluster.closedReason?.message ?? "locks of the other slots fail; see redis-cli --cluster check"
            )
        ]
        findings.append(self.permissions())
        for master in masters {
            guard let store = try? RedisLockStore(configuration: master.configuration) else { continue }
            findings += await store.diagnose().filter { $0.name != Self.leastPermissions }.map { finding in
                var finding = finding
                finding.name = "\(master.address) \(finding.name)"
                return finding
            }
        }
        return findings
    }

    private func medianRoundTrip() async throws -> Duration {
        _ = try await self.client.run(["PING"])
        var times: [Duration] = []
        for _ in 0..<Self.pings {
            let start = ContinuousClock.now
            _ = try await self.client.run(["PING"])
            times.append(start.duration(to: .now))
        }
        return times.sorted()[Self.pings / 2]
    }

    private static func latency(_ latency: Duration) -> Finding {
        let isSlow = latency > Self.slowRoundTrip
        return Finding(
            name: "round trip",
            value: Diagnosis.milliseconds(latency),
            severity: isSlow ? .warning : .ok,
            advice: isSlow ? "use leases that are many times longer, or a nearer server" : nil
        )
    }

    private func clockOffset(roundTrip: Duration) async -> Finding {
        do {
            let server = Duration.microseconds(try await self.client.run(["TIME"]).clock()) + roundTrip / 2
            let offset = server - WallClock.sinceEpoch
            let isFar = offset > Self.largestClockOffset || offset < .zero - Self.largestClockOffset
            return Finding(
                name: "clock of the server",
                value: "\(Diagnosis.milliseconds(offset)) from this host",
                severity: isFar ? .warning : .ok,
                advice: isFar
                    ? "leases are not affected, but without NTP fencing tokens may decrease after a failover" : nil
            )
        } catch {
            return Self.unseen("clock of the server", error: error, permission: "+time")
        }
    }

    /// Returns the ACL rules for a user that only Holdfast uses, as information.
    private func permissions() -> Finding {
        let rules = RedisPermissions.rules(
            prefix: self.configuration.prefix,
            isCluster: self.configuration.cluster != nil,
            database: self.configuration.database
        )
        return Finding(
            name: Self.leastPermissions,
            value: "ACL SETUSER \(self.configuration.user ?? "NAME") \(rules.joined(separator: " "))"
        )
    }

    private func minimumReplicas() async -> Finding {
        do {
            let reply = try await self.client.run(["CONFIG", "GET", "min-replicas-to-write"])
            let parts = try ScriptReplies.elements(reply)
            let count = parts.count == 2 ? parts[1].text ?? "0" : "0"
            // A server without failover needs no replicas.
            let isLone = count == "0" && self.failsOver
            return Finding(
                name: "min-replicas-to-write",
                value: count,
                severity: isLone ? .warning : .ok,
                advice: isLone
                    ? "a master that has lost its replicas still accepts changes of caches and sessions, which a failover loses; set it to 1 or more"
                    : nil
            )
        } catch {
            return Self.unseen("min-replicas-to-write", error: error, permission: "+config|get")
        }
    }

    /// Checks whether a node of a cluster is sending or receiving slots.
    private func openSlots() async -> [Finding] {
        do {
            let nodes = try await self.client.run(["CLUSTER", "NODES"]).text ?? ""
            return Diagnosis.openSlots(nodes: nodes).map { [$0] } ?? []
        } catch {
            return [Self.unseen("open slots", error: error, permission: "+cluster|nodes")]
        }
    }

    /// Checks whether one server has all keys.
    private func keyspace() async -> Finding {
        let isOne = await self.client.hasAllKeys()
        return Finding(
            name: "keys",
            value: isOne ? "on one server" : "maybe on several servers: each lock is asked for alone",
            severity: .ok,
            advice: isOne ? nil : "if it is a cluster, redis+cluster:// follows its nodes"
        )
    }

    /// Checks whether the user may publish, which a release needs to notify the next waiter.
    private func publishing() async -> Finding {
        do {
            _ = try await self.client.run(["PUBLISH", self.channel, ""])
            return Finding(name: "messages", value: "listening")
        } catch {
            return Finding(
                name: "messages",
                value: "listening, not sending",
                severity: .warning,
                advice:
                    "waiters find out late that it is their turn; let the user publish to hf:c:* channels (+publish)"
            )
        }
    }

    private func messages(_ master: RedisMaster) async -> Finding {
        switch await self.status(master) {
        case .listening: await self.publishing()
        case .forbidden where master.subscription.passingRefusal != nil:
            Finding(
                name: "messages",
                value: "refused for now",
                severity: .warning,
                advice: master.subscription.passingRefusal?.message
            )
        case .forbidden where master.subscription.refusal?.missingPermission == nil:
            Finding(
                name: "messages",
                value: "not offered",
                severity: .ok,
                advice: "the server, or a proxy before it, has no SUBSCRIBE: waiters ask ten times a second instead"
            )
        case .forbidden:
            Finding(
                name: "messages",
                value: "not permitted",
                severity: .warning,
                advice: "waiters poll ten times a second; let the user subscribe and publish to hf:c:* channels"
            )
        case .late, .refused:
            Finding(
                name: "messages",
                value: "no second connection",
                severity: .warning,
                advice: "waiters cannot be told of a release; check the server's maxclients"
            )
        }
    }

    private static func unseen(_ name: String, error: any Error, permission: String) -> Finding {
        let error = error as? LockError
        // If the provider has disabled the command, a permission does not help.
        let isMissingPermission = (error?.underlying as? RedisErrorLine)?.missingPermission != nil
        return Finding(
            name: name,
            value: "not known: \(error?.message ?? "no answer")",
            severity: .ok,
            advice: isMissingPermission
                ? "give the user \(permission) to see it"
                : error?.code == .storeRefused ? "see the settings that the server's hoster shows" : nil
        )
    }
}
