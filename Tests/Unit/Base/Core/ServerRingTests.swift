// SPDX-License-Identifier: Apache-2.0

import Testing

@testable import HoldfastCore

@Suite struct ServerRingTests {
    private static let names = ["10.0.1.1:11211", "10.0.1.2:11211", "10.0.1.3:11212", "cache.internal:11211"]
    private static let keys = (0..<40).map { "user:\($0)" }

    private func serverIndices(_ placement: ServerRing.Placement, weights: [Int] = [1, 1, 1, 1], keys: [String] = keys)
        -> String
    {
        let nodes = zip(Self.names, weights).map { ServerRing.Node($0, weight: $1) }
        let ring = ServerRing(nodes, placement: placement)
        return keys.map { String(ring.index(of: $0)) }.joined()
    }

    /// What the libraries themselves say: libmemcached 1.1.4, pymemcache 4.0.0, django-redis; redis-rb by its rule.
    @Test(
        arguments: [
            (.libmemcached, "0330122130021120031220110223101101322310"),
            (.libmemcachedConsistent, "0110112232023313003132330312110302100210"),
            (.libmemcachedMD5, "0303311021302330101212131223003122112100"),
            (.ketama, "0231031321112102132302203101000111021231"),
            (.spymemcached, "1323331303300220210312103231113132033303"),
            (.pymemcache, "1102022211333303230220203132333231000023"),
            (.djangoRedis, "3011030133101023312301300210100100001213"),
            (.redisRuby, "0101101010101222330211111233222222312033"),
        ] as [(ServerRing.Placement, String)]
    )
    func `keys are on the servers that other libraries choose`(_ placement: ServerRing.Placement, expected: String) {
        #expect(self.serverIndices(placement) == expected)
    }

    @Test func `weights of ketama are those of libmemcached`() {
        #expect(self.serverIndices(.ketama, weights: [1, 2, 3, 7]) == "1233031321122332333332333303031333332231")
    }

    @Test(
        arguments: [
            (.libmemcached, "0212031322001311023023100031011203213012"),
            (.libmemcachedConsistent, "3022132231100120020022102132200303002123"),
            (.ketama, "2032200300003023112013332212122121103210"),
        ] as [(ServerRing.Placement, String)]
    )
    func `keys that are not ASCII are on the same servers too`(_ placement: ServerRing.Placement, expected: String) {
        #expect(self.serverIndices(placement, keys: (0..<40).map { "ä 日\($0)" }) == expected)
    }

    @Test func `weights determine the share of the keys`() {
        let weights = [1, 2, 3, 4]
        let ring = ServerRing(zip(Self.names, weights).map { ServerRing.Node($0, weight: $1) })
        var counts = [0, 0, 0, 0]
        for number in 0..<20_000 { counts[ring.index(of: "key \(number)")] += 1 }
        for (count, weight) in zip(counts, weights) { #expect(abs(count - weight * 2000) < 250) }
    }

    @Test func `a new server takes its share and moves no other key`() {
        let nodes = Self.names.map { ServerRing.Node($0) }
        let (before, after) = (ServerRing(Array(nodes.dropLast())), ServerRing(nodes))
        var moved = 0
        for number in 0..<10_000 {
            let (old, new) = (before.index(of: "\(number)"), after.index(of: "\(number)"))
            if old != new {
                #expect(new == 3)
                moved += 1
            }
        }
        #expect((2200...2800).contains(moved))
    }

    @Test func `the default placement does not change between versions`() {
        #expect(self.serverIndices(.rendezvous) == "1111113001221113030022310113313032013310")
    }

    @Test(arguments: ServerRing.Placement.allCases)
    func `rings with one server or none have an answer for each key`(_ placement: ServerRing.Placement) {
        for nodes in [
            [], [ServerRing.Node("a")], [ServerRing.Node("a", weight: -5), ServerRing.Node("b", weight: .max)],
        ] {
            let ring = ServerRing(nodes, placement: placement)
            for key in ["", "a", "ä"] { #expect((0..<max(1, nodes.count)).contains(ring.index(of: key))) }
        }
    }

    @Test func `hashes are those of the standards`() {
        #expect(PlacementHash.murmur3("hello".utf8) == 0x248B_FA47)
        #expect(PlacementHash.crc32("123456789".utf8) == 0xCBF4_3926)
    }
}
