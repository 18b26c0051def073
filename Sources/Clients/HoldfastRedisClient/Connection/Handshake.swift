// SPDX-License-Identifier: Apache-2.0

package import HoldfastCore

/// The first commands on a connection, and the checks of their replies.
///
/// The type is a pure value without side effects. Most commands are sent at once. Others follow if a reply lacks some
/// information.
package struct Handshake: Sendable {
    private enum Step: Sendable { case authenticate, name, select, readOnly, role, server, memory, replication, policy }

    private var steps: [Step]
    private let configuration: RedisConfiguration
    private var replies: [RedisReply] = []
    /// How many of the steps were sent.
    private var asked = 0
    /// How many of the replies were checked.
    private var checked = 0
    private var version = ServerVersion()

    /// Creates the handshake for a configuration.
    package init(_ configuration: RedisConfiguration) {
        self.configuration = configuration
        var steps: [Step] = configuration.password == nil ? [] : [.authenticate]
        steps.append(.name)
        if configuration.database != 0 { steps.append(.select) }
        if configuration.isReplica, configuration.isClusterNode { steps.append(.readOnly) }
        if configuration.sentinels != nil { steps.append(.role) }
        if !configuration.isSentinel { steps.append(.server) }
        if !configuration.allowsEviction { steps.append(.memory) }
        let hasSuccessors = configuration.sentinels != nil || configuration.isClusterNode
        if hasSuccessors, configuration.refusesLoneMaster { steps.append(.replication) }
        self.steps = steps
    }

    /// The uptime and clock that the server reports.
    package private(set) var report = ServerUptime.Report()

    /// Whether the server reports that it is standalone, so neither a node of a cluster nor a proxy.
    package var isStandalone: Bool { self.version.mode == "standalone" }

    /// The error that the server sent before it closed the connection, for example because it has too many clients.
    package var parting: LockError? {
        guard case .error(let line) = self.replies.first else { return nil }
        let meaning = RedisErrorLine(line)
        // The server may accept a new connection when another client disconnects.
        return meaning.kind == "ERR" ? LockError(.storeUnavailable, meaning.error.message) : meaning.error
    }

    /// Writes the commands that were not written yet.
    package mutating func encode(_ encoder: inout CommandEncoder) {
        for step in self.steps[self.asked...] {
            switch step {
            case .authenticate:
                var command = ["AUTH"]
                if let user = self.configuration.user { command.append(user) }
                encoder.command(command + [self.configuration.password ?? ""])
            case .name: encoder.command(["CLIENT", "SETNAME", self.configuration.clientName])
            case .select: encoder.command(["SELECT", String(self.configuration.database)])
            case .readOnly: encoder.command(["READONLY"])
            case .role: encoder.command(["ROLE"])
            case .server: encoder.command(["INFO", "server"])
            case .memory: encoder.command(["INFO", "memory"])
            case .replication: encoder.command(["INFO", "replication"])
            case .policy: encoder.command(["CONFIG", "GET", "maxmemory-policy"])
            }
        }
        self.asked = self.steps.count
    }

    /// Processes replies.
    ///
    /// - Parameter replies: Replies, in order.
    /// - Returns: Whether the handshake is complete. If not, ``encode(_:)`` writes further commands, if there are any.
    /// - Throws: ``LockError`` if the server refuses the client, or the client refuses the server.
    package mutating func receive(_ replies: [RedisReply]) throws(LockError) -> Bool {
        self.replies += replies
        guard self.replies.count >= self.steps.count else { return false }
        for number in self.checked..<self.steps.count {
            self.checked = number + 1
            try self.check(self.replies[number], to: self.steps[number])
        }
        return self.checked == self.steps.count
    }

    private mutating func check(_ reply: RedisReply, to step: Step) throws(LockError) {
        if case .error(let line) = reply {
            if let outage = RedisProxy.outage(in: line) { throw outage }
            let meaning = RedisErrorLine(line)
            switch step {
            // Errors of explicit settings must not be ignored.
            case .authenticate, .select, .readOnly, .replication: throw meaning.error
            // These commands are optional.
            case .name, .role, .server, .memory, .policy:
                if meaning.kind == "NOAUTH" || meaning.kind == "DENIED" { throw meaning.error }
                // Do not skip the check because of a temporary error.
                if meaning.retry == .here { throw meaning.error }
            }
        }
        switch step {
        case .authenticate, .name, .select, .readOnly: break
        case .role: try self.checkRole(reply)
        case .server:
            let info = reply.text ?? ""
            self.version = ServerVersion(info: info)
            if let refusal = self.version.refusal { throw refusal }
            self.report = ServerUptime.Report(info: info)
        case .memory:
            guard let policy = Self.field("maxmemory_policy", of: reply.text ?? "") else {
                self.steps.append(.policy)
                return
            }
            try Self.check(policy: policy)
        case .policy:
            guard let parts = reply.elements, parts.count == 2, let policy = parts[1].text else {
                throw Self.hiddenPolicy
            }
            try Self.check(policy: policy)
        case .replication: try self.checkReplicas(reply.text ?? "")
        }
    }

    private func checkRole(_ reply: RedisReply) throws(LockError) {
        guard let role = reply.elements?.first?.text, role != "master" else { return }
        // A failover is in progress, so another attempt can succeed.
        throw LockError(
            .storeUnavailable,
            "the Redis server that should be the master is a \(role == "slave" ? "replica" : "Sentinel")"
        )
    }

    private static let hiddenPolicy = LockError(
        .storeRefused,
        """
        the Redis server does not say whether it evicts keys, and locks with them; permit +info for the user, or \
        make sure that maxmemory-policy is noeviction and add ?eviction=allow to the URL
        """
    )

    private static func check(policy: String) throws(LockError) {
        guard policy != "noeviction" else { return }
        throw LockError(
            .storeRefused,
            """
            the Redis server may evict keys, and locks with them (maxmemory-policy \(policy)); set it to noeviction, or \
            add ?eviction=allow to the URL to accept that; caches work there with HoldfastService(url:), and with \
            a CacheService without locks:
            """
        )
    }

    /// Refuses a master that accepts writes without its replicas.
    ///
    /// `INFO` contains the field for good replicas only if `min-replicas-to-write` is set.
    private func checkReplicas(_ info: String) throws(LockError) {
        let role = Self.field("role", of: info)
        guard role == "master" || role == nil else { return }
        let reason: String
        if role == nil {
            reason =
                "it does not say whether it still accepts writes after it has lost its replicas; let the user run INFO"
        } else if Self.field("min_slaves_good_slaves", of: info) == nil {
            reason =
                "it still accepts writes after it has lost its replicas; set min-replicas-to-write and "
                + "min-replicas-max-lag to 1 or more"
        } else if !self.version.heedsReplicas {
            reason = "before version 7 min-replicas-to-write does not hold for scripts; update it"
        } else {
            return
        }
        throw LockError(
            .storeRefused,
            "the Redis master is refused: \(reason), or leave lone-master=refuse out of the URL"
        )
    }

    /// Returns a field of a reply to `INFO`.
    package static func field(_ name: String, of info: String) -> String? {
        for line in info.split(whereSeparator: \.isNewline) where line.hasPrefix("\(name):") {
            return String(line.dropFirst(name.utf8.count + 1))
        }
        return nil
    }
}
