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

    package init(kind: String, scope: String, address: String, servers: [String]) {
        func digest(_ text: String) -> String { String(FNV1a.hash(text.utf8), radix: 16) }
        self.kind = kind
        self.scope = digest(scope)
        self.address = digest(address)
        self.servers = servers.map(digest).sorted()
    }

    /// Whether the stores are known to differ; a failover changes the servers, and another spelling the address.
    package func differs(from other: LockStoreIdentity) -> Bool {
        guard self.kind == other.kind, self.scope == other.scope else { return true }
        guard self.address != other.address, !self.servers.isEmpty, !other.servers.isEmpty else { return false }
        return Set(self.servers).isDisjoint(with: other.servers)
    }
}

/// A store that can tell which servers it uses.
package protocol IdentifiableStore: LockStore {
    /// Asks the servers, and leaves out those that do not answer.
    func identity() async -> LockStoreIdentity
}
