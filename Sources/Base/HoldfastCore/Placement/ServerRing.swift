// SPDX-License-Identifier: Apache-2.0

/// Decides which of several servers has a key.
///
/// All clients that share keys need the same nodes, in the same order, and the same placement.
package struct ServerRing: Sendable, Hashable {
    /// A server as the ring knows it.
    package struct Node: Sendable, Hashable {
        /// The name, from which the keys of the server follow.
        ///
        /// A server keeps its keys when its address changes, but not when its name does.
        package let name: String
        /// The share of the keys beside the other servers.
        package let weight: Int

        /// Creates a node.
        ///
        /// - Parameters:
        ///   - name: The name. Placements of other libraries need theirs, which is `host:port`.
        ///   - weight: The share of the keys, from 1 to 100.
        package init(_ name: String, weight: Int = 1) {
            self.name = name
            self.weight = weight
        }
    }

    /// A rule that places keys on servers.
    ///
    /// All but ``rendezvous`` are those of other libraries, for servers that are shared with them. Only ``rendezvous``
    /// and ``ketama`` use weights.
    package enum Placement: String, Sendable, Hashable, CaseIterable {
        /// Each key goes to the server with the highest hash of name and key.
        ///
        /// When a server is added, it takes over its share of keys, and all others stay where they are.
        case rendezvous
        /// The weighted ketama of libmemcached, which most libraries call ketama.
        case ketama
        /// The default of libmemcached: a hash of the key modulo the number of servers.
        case libmemcached
        /// What libmemcached calls ketama: 100 points of a server, by the hash `one_at_a_time`.
        case libmemcachedConsistent = "libmemcached-consistent"
        /// The same with MD5.
        case libmemcachedMD5 = "libmemcached-md5"
        /// The ketama of spymemcached for servers without a host name.
        case spymemcached
        /// The `HashClient` of pymemcache.
        case pymemcache
        /// The `HashRing` of redis-rb, which Rails uses too.
        case redisRuby = "redis-rb"
        /// The `ShardClient` of django-redis.
        case djangoRedis = "django-redis"
    }

    private struct Point: Sendable, Hashable {
        let position: UInt64
        let node: Int
    }

    /// The range of weights.
    package static let weights = 1...100

    /// The servers.
    package let nodes: [Node]
    /// The rule.
    package let placement: Placement
    /// The points of the servers on the ring, in order, for placements with a ring.
    private let points: [Point]
    /// A hash for each share of each server, for ``Placement/rendezvous``.
    private let seeds: [Point]

    /// Creates a ring.
    ///
    /// - Parameters:
    ///   - nodes: The servers, with different names. Weights outside ``weights`` count as the nearest one inside.
    ///   - placement: The rule.
    package init(_ nodes: [Node], placement: Placement = .rendezvous) {
        self.nodes = nodes.map { node in
            Node(node.name, weight: min(max(node.weight, Self.weights.lowerBound), Self.weights.upperBound))
        }
        self.placement = placement
        self.seeds = placement == .rendezvous ? Self.seeds(self.nodes) : []
        // Where two points are at one position, the later server has it, as in the ring of redis-rb.
        self.points = Self.points(self.nodes, placement: placement).sorted {
            ($0.position, $0.node) < ($1.position, $1.node)
        }
    }

    /// Returns the server that has a key.
    ///
    /// - Parameter key: The key.
    /// - Returns: The index of the server in ``nodes``; 0 if there is none.
    package func index(of key: String) -> Int {
        guard self.nodes.count > 1 else { return 0 }
        switch self.placement {
        case .rendezvous: return self.highest(for: PlacementHash.mixed(FNV1a.hash(key.utf8)))
        case .pymemcache: return self.highestMurmur(for: key)
        case .libmemcached: return Int(PlacementHash.oneAtATime(key.utf8)) % self.nodes.count
        case .libmemcachedConsistent: return self.atOrAbove(UInt64(PlacementHash.oneAtATime(key.utf8)))
        case .ketama, .libmemcachedMD5, .spymemcached: return self.atOrAbove(UInt64(MD5.words(key.utf8)[0]))
        case .redisRuby: return self.atOrBelow(UInt64(PlacementHash.crc32(key.utf8)))
        case .djangoRedis: return self.atOrBelow(SHA256.start(key.utf8))
        }
    }

    // MARK: - Highest hash

    private static func seeds(_ nodes: [Node]) -> [Point] {
        nodes.enumerated().flatMap { index, node in
            (0..<node.weight).map { share in
                Point(position: PlacementHash.mixed(FNV1a.hash("\(node.name)\n\(share)".utf8)), node: index)
            }
        }
    }

    /// A server with twice the weight takes part twice.
    private func highest(for hash: UInt64) -> Int {
        var best = (score: UInt64(0), node: 0)
        for seed in self.seeds {
            let score = PlacementHash.mixed(hash ^ seed.position)
            if score > best.score { best = (score, seed.node) }
        }
        return best.node
    }

    private func highestMurmur(for key: String) -> Int {
        let scores = self.nodes.map { PlacementHash.murmur3("\($0.name)-\(key)".utf8) }
        // Of equal hashes, the greater name wins.
        let best = scores.indices.max { (scores[$0], self.nodes[$0].name) < (scores[$1], self.nodes[$1].name) }
        return best ?? 0
    }

    // MARK: - Points on a ring

    private static func points(_ nodes: [Node], placement: Placement) -> [Point] {
        let total = nodes.reduce(0) { $0 + $1.weight }
        return nodes.enumerated().flatMap { index, node -> [Point] in
            switch placement {
            case .rendezvous, .pymemcache, .libmemcached: return []
            case .ketama:
                // libmemcached calculates with these types, which can make a difference of one point.
                let share = Float(node.weight) / Float(total) * 40 * Float(nodes.count)
                let count = Int((Double(share) + 0.000_000_000_1).rounded(.down))
                return Self.four(Self.short(node.name), count: count, node: index)
            case .spymemcached: return Self.four("/\(node.name)", count: 40, node: index)
            case .libmemcachedConsistent:
                return (0..<100).map { number in
                    let hash = PlacementHash.oneAtATime("\(Self.short(node.name))-\(number)".utf8)
                    return Point(position: UInt64(hash), node: index)
                }
            case .libmemcachedMD5:
                return (0..<100).map { number in
                    Point(position: UInt64(MD5.words("\(Self.short(node.name))-\(number)".utf8)[0]), node: index)
                }
            case .redisRuby:
                return (0..<160).map { number in
                    Point(position: UInt64(PlacementHash.crc32("\(node.name):\(number)".utf8)), node: index)
                }
            case .djangoRedis:
                return (0..<128).map { Point(position: SHA256.start("\(node.name):\($0)".utf8), node: index) }
            }
        }
    }

    /// Returns four points for each hash.
    private static func four(_ name: String, count: Int, node: Int) -> [Point] {
        (0..<count).flatMap { number in
            MD5.words("\(name)-\(number)".utf8).map { Point(position: UInt64($0), node: node) }
        }
    }

    /// The name of a server in libmemcached, which leaves out the default port.
    private static func short(_ name: String) -> String {
        name.hasSuffix(":11211") ? String(name.dropLast(6)) : name
    }

    /// Returns the server of the first point at a position or above it, and past the last point that of the first one.
    private func atOrAbove(_ position: UInt64) -> Int {
        let index = self.count { $0.position < position }
        return self.points.isEmpty ? 0 : self.points[index == self.points.count ? 0 : index].node
    }

    /// Returns the server of the last point at a position or below it, and before the first point that of the last one.
    private func atOrBelow(_ position: UInt64) -> Int {
        let index = self.count { $0.position <= position }
        return self.points.isEmpty ? 0 : self.points[index == 0 ? self.points.count - 1 : index - 1].node
    }

    /// Returns how many points at the start of the ring meet a condition.
    private func count(where condition: (Point) -> Bool) -> Int {
        var (low, high) = (0, self.points.count)
        while low < high {
            let middle = (low + high) / 2
            if condition(self.points[middle]) { low = middle + 1 } else { high = middle }
        }
        return low
    }
}
