// SPDX-License-Identifier: Apache-2.0

package import HoldfastCore

/// The slots of each master of a cluster.
///
/// The type is a pure value without side effects. It is parsed from the reply to `CLUSTER SLOTS`, which all versions
/// and most managed services support. The reply can be outdated when it arrives; each redirection then corrects one
/// slot.
package struct SlotMap: Sendable, Hashable {
    private static let nobody = UInt16.max

    /// The masters that have slots, and those from redirections.
    package private(set) var masters: [RedisAddress] = []
    /// The replicas, which can report the slot map too.
    package private(set) var replicas: [RedisAddress] = []
    /// The ids of the nodes, if the server tells them.
    private(set) var nodeIDs: Set<String> = []
    private var owners = Array(repeating: Self.nobody, count: RedisSlot.count)
    /// The masters without a port for connections of the configured kind.
    ///
    /// While a cluster is switched to TLS node by node, some nodes accept only encrypted connections.
    private var closed: [ClosedNode] = []

    private struct ClosedNode: Sendable, Hashable {
        let slots: ClosedRange<UInt16>
        let host: String
    }

    /// Parses a reply to `CLUSTER SLOTS`.
    ///
    /// - Parameters:
    ///   - reply: The reply: `[first, last, [host, port, …], replica…]` for each range.
    ///   - asked: The node that replied, which an empty host stands for.
    /// - Throws: ``LockError`` if the reply has another form.
    package init(_ reply: RedisReply, from asked: RedisAddress) throws(LockError) {
        guard let ranges = reply.elements, ranges.count <= RedisSlot.count else { throw Self.unreadable }
        // Some servers list the ranges by node, in any order. Sort them, so that equal maps compare as equal.
        for range in ranges.sorted(by: { ($0.elements?.first?.number ?? 0) < ($1.elements?.first?.number ?? 0) }) {
            guard let parts = range.elements, parts.count >= 3, let first = parts[0].number.flatMap({ RedisSlot($0) }),
                let last = parts[1].number.flatMap({ RedisSlot($0) }), first <= last
            else { throw Self.unreadable }
            self.nodeIDs.formUnion(parts[2...].compactMap { $0.elements?.dropFirst(2).first?.text })
            let master = try Self.address(parts[2], from: asked)
            if master == nil, parts[2].elements?[1].number == 0 {
                let host = parts[2].elements?[0].text ?? ""
                self.closed.append(
                    ClosedNode(slots: first.number...last.number, host: host.isEmpty ? asked.host : host)
                )
            }
            for replica in parts[3...] {
                let address = try Self.address(replica, from: asked)
                if let address, !self.replicas.contains(address) { self.replicas.append(address) }
            }
            // The node's host is unknown, so its slots cannot be reached for now.
            guard let master else { continue }
            let index = self.index(of: master)
            for slot in first.number...last.number { self.owners[Int(slot)] = index }
        }
        self.replicas.sort { ($0.host, $0.port) < ($1.host, $1.port) }
    }

    /// Returns the master of a slot; `nil` if it has none.
    package func owner(of slot: RedisSlot) -> RedisAddress? {
        let index = self.owners[Int(slot.number)]
        return index == Self.nobody ? nil : self.masters[Int(index)]
    }

    /// Returns the host of a master without a port for connections of the configured kind.
    ///
    /// - Parameter slot: The slot of the master; `nil` for any.
    /// - Returns: The host; `nil` if there is no such master.
    package func closedHost(of slot: RedisSlot?) -> String? {
        self.closed.first { node in slot.map { node.slots.contains($0.number) } ?? true }?.host
    }

    /// Records that a slot has moved.
    package mutating func move(_ slot: RedisSlot, to address: RedisAddress) {
        // Limit the number of masters, in case a server keeps redirecting to new addresses.
        guard self.masters.count < RedisSlot.count || self.masters.contains(address) else { return }
        self.owners[Int(slot.number)] = self.index(of: address)
    }

    /// Returns a hash tag that puts a channel into a slot of a master; `nil` if the master has no slots.
    package func tag(on master: RedisAddress) -> String? {
        guard let index = self.masters.firstIndex(of: master) else { return nil }
        return self.owners.firstIndex(of: UInt16(index)).flatMap { RedisSlot($0)?.tag }
    }

    /// Returns whether a node is a replica, and has not been named as a master since.
    func isReplica(_ address: RedisAddress) -> Bool {
        self.replicas.contains(address) && !self.masters.contains(address)
    }

    /// Returns the masters that have taken over in a failover; a node that a resharding has added is none.
    package func successors(since earlier: SlotMap) -> [RedisAddress] {
        let hasLostMaster = !Set(earlier.masters).isSubset(of: self.masters)
        return self.masters.filter { earlier.isReplica($0) || hasLostMaster && !earlier.masters.contains($0) }
    }

    /// Returns whether each slot has the same master in another map.
    func hasOwners(of other: SlotMap) -> Bool { self.masters == other.masters && self.owners == other.owners }

    /// Returns whether another map may be of the same cluster, which it is if both have a node in common.
    func isRelated(to other: SlotMap) -> Bool {
        self.nodeIDs.isEmpty || other.nodeIDs.isEmpty || !self.nodeIDs.isDisjoint(with: other.nodeIDs)
    }

    /// The number of slots that have a master.
    package var covered: Int { self.owners.count { $0 != Self.nobody } }

    private mutating func index(of master: RedisAddress) -> UInt16 {
        if let index = self.masters.firstIndex(of: master) { return UInt16(index) }
        self.masters.append(master)
        return UInt16(self.masters.count - 1)
    }

    private static func address(_ node: RedisReply, from asked: RedisAddress) throws(LockError) -> RedisAddress? {
        guard let parts = node.elements, parts.count >= 2, let port = parts[1].number, (0...65_535).contains(port)
        else {
            throw Self.unreadable
        }
        // The node accepts only encrypted connections, or only unencrypted ones.
        guard port > 0 else { return nil }
        // An empty host stands for the node that replied, and a question mark for an unknown one.
        let host = parts[0].text ?? ""
        return host == "?" ? nil : RedisAddress(host: host.isEmpty ? asked.host : host, port: Int(port))
    }

    private static let unreadable = LockError(
        .storeCorrupted,
        "the Redis server gave an unexpected reply to CLUSTER SLOTS; check that it is Redis and no proxy"
    )
}

/// A redirection to the node that has a slot.
package struct ClusterRedirect: Sendable, Hashable {
    /// The slot.
    package let slot: RedisSlot
    /// The address of the node.
    package let address: RedisAddress
    /// Whether the redirection is for one command only, because the slot is still migrating (`ASK`).
    package let isOnce: Bool

    /// Parses `MOVED slot host:port` and `ASK slot host:port`; `nil` for other errors.
    ///
    /// - Parameters:
    ///   - line: The error reply.
    ///   - asked: The node that replied, which an empty host stands for.
    package init?(_ line: String, from asked: RedisAddress) {
        let words = line.split(separator: " ")
        guard words.count >= 3, words[0] == "MOVED" || words[0] == "ASK",
            let slot = Int(words[1]).flatMap({ RedisSlot($0) }),
            let colon = words[2].lastIndex(of: ":"), let port = Int(words[2][words[2].index(after: colon)...]),
            (1...65_535).contains(port)
        else { return nil }
        let host = String(words[2][..<colon])
        guard host != "?" else { return nil }
        self.slot = slot
        self.address = RedisAddress(host: host.isEmpty ? asked.host : host, port: port)
        self.isOnce = words[0] == "ASK"
    }
}
