// SPDX-License-Identifier: Apache-2.0

/// Tells whether two processes keep their locks in one place, however their URLs spell it.
///
/// It has only digests, so that a report names no server.
package struct LockStoreIdentity: Sendable, Hashable, Codable {
    /// The name in the store's capabilities.
    package let kind: String
    /// What keeps the locks of one server apart, such as a prefix.
    private let scope: String
    /// The servers as the URL names them.
    private let address: String
    /// What the servers have said about themselves; empty if they have not.
    private let servers: [String]
    /// Replaces ``servers`` if both identities have it; reports of 0.7 do not.
    private let nodes: [String]?
    /// When the process has found those nodes; `nil` if no other server can take their place unnoticed.
    package var period: Period?

    /// The time in which a process knows that a server was the primary, in seconds since 1970 on its clock.
    package struct Period: Sendable, Hashable, Codable {
        package let start: Double
        package let end: Double

        package init(start: Double, end: Double) {
            self.start = start
            self.end = end
        }
    }

    package init(kind: String, scope: String, address: String, servers: [String], nodes: [String] = []) {
        func digest(_ text: String) -> String { String(FNV1a.hash(text.utf8), radix: 16) }
        self.kind = kind
        self.scope = digest(scope)
        self.address = digest(address)
        self.servers = servers.map(digest).sorted()
        self.nodes = nodes.isEmpty ? nil : nodes.map(digest).sorted()
    }

    /// Whether the stores are known to differ; a failover changes the servers, and another spelling the address.
    package func differs(from other: LockStoreIdentity) -> Bool {
        guard self.kind == other.kind, self.scope == other.scope else { return true }
        guard self.address != other.address else { return false }
        let areOtherServers =
            !self.servers.isEmpty && !other.servers.isEmpty && Set(self.servers).isDisjoint(with: other.servers)
        guard let nodes = self.nodes, let others = other.nodes else { return areOtherServers }
        guard Set(nodes).isDisjoint(with: others) else { return false }
        guard let period = self.period, let theirs = other.period, !areOtherServers else { return true }
        // One of the reports can be from before a restart or a failover.
        return period.start < theirs.end && theirs.start < period.end
    }
}

/// A store that can tell which servers it uses.
package protocol IdentifiableStore: LockStore {
    /// Asks the servers, and leaves out those that do not answer.
    func identity() async -> LockStoreIdentity
}
