// SPDX-License-Identifier: Apache-2.0

import HoldfastCore
import HoldfastMemcached
import HoldfastRedis
import HoldfastSystem
import HoldfastZooKeeper
import Testing

/// What all URLs have in common, and where the clients differ.
@Suite struct ServerURLTests {
    private static let schemes = ["redis", "zookeeper", "memcached"]

    /// Returns the user and the password that the client of the scheme reads.
    private func login(of url: String) throws -> [String?] {
        if url.contains("redis") {
            let configuration = try RedisConfiguration(url: url)
            return [configuration.user, configuration.password]
        }
        if url.contains("zookeeper") {
            let configuration = try ZooKeeperConfiguration(url: url)
            return [configuration.user, configuration.password]
        }
        let configuration = try MemcachedConfiguration(url: url)
        return [configuration.user, configuration.password]
    }

    @Test func `a URL is split at its delimiters`() throws {
        let parts = try #require(URLParts("ZK://u:p@w@a:1,[::1]/x/y?k=v=w&&flag"))
        #expect(parts.scheme == "zk" && parts.login == "u:p@w" && parts.path == "/x/y")
        #expect(parts.hosts == ["a:1", "[::1]"])
        #expect(parts.settings.map { "\($0.name) \($0.value)" } == ["k v=w", "flag "])
        #expect(URLParts("a:1") == nil)
    }

    @Test(arguments: schemes, [("p%2F%40%23%3F%25", "p/@#?%"), ("p@w:x,y", "p@w:x,y"), ("p\u{600}", "p\u{600}")])
    func `passwords are decoded, and end at the last at sign`(scheme: String, password: (String, String)) throws {
        #expect(try self.login(of: " '\(scheme)://u:\(password.0)@h'\r\n") == ["u", password.1])
    }

    @Test(arguments: schemes, ["canary/x", "canary?x", "canary#x", "canary%", "canary%00", "77777/canary", "77777?x"])
    func `a password that is not escaped is refused and not shown`(scheme: String, password: String) throws {
        let error = try #require(throws: (any Error).self) { try self.login(of: "\(scheme)://u:\(password)@h") }
        #expect(!"\(error)".contains("canary") && !"\(error)".contains("77777"))
    }

    @Test(arguments: schemes, ["a:1,@://b:1", "u:canary@a/, @://u:canary@b/"])
    func `a list of complete URLs is refused for its schemes`(scheme: String, list: String) throws {
        let url = "\(scheme)://" + list.replacing("@://", with: "\(scheme)://")
        let error = try #require(throws: (any Error).self) { try self.login(of: url) }
        #expect("\(error)".contains("several schemes") && !"\(error)".contains("canary"))
    }

    @Test func `an empty login is none, except for Memcached`() throws {
        #expect(try self.login(of: "redis://:@h") == [nil, nil])
        #expect(try self.login(of: "redis://@h") == [nil, nil])
        #expect(try self.login(of: "redis://:p@h") == [nil, "p"])
        #expect(try self.login(of: "redis://u:@h") == ["u", ""])
        #expect(try self.login(of: "zookeeper://:@h") == [nil, nil])
        #expect(throws: MemcachedError.self) { try self.login(of: "memcached://:@h") }
    }

    @Test func `only Redis takes an empty host for this machine`() throws {
        #expect(try RedisConfiguration(url: "redis://:7000").endpoint == .server(.init(host: "127.0.0.1", port: 7000)))
        #expect(throws: LockError.self) { try ZooKeeperConfiguration(url: "zk://:7000") }
        #expect(throws: MemcachedError.self) { try MemcachedConfiguration(url: "memcached://:7000") }
    }

    @Test func `only ZooKeeper does not decode its hosts`() throws {
        #expect(try ZooKeeperConfiguration(url: "zk://[fe80::1%eth0]").servers == ["[fe80::1%eth0]:2181"])
        let address = RedisAddress(host: "fe80::1%eth0", port: 6379)
        #expect(try RedisConfiguration(url: "redis://[fe80::1%25eth0]").endpoint == .server(address))
    }

    @Test func `paths are split before they are decoded`() throws {
        let sentinels = RedisSentinels(addresses: [RedisAddress(host: "h", port: 26379)], name: "a/b")
        #expect(try RedisConfiguration(url: "redis+sentinel://h/a%2Fb/2").endpoint == .sentinel(sentinels))
        #expect(try RedisConfiguration(url: "unix://:p@/run/a@b%20c").endpoint == .socket(path: "/run/a@b c"))
        #expect(try ZooKeeperConfiguration(url: "zk://a/x%2Cy,b/x%2Cy").root == "/x,y")
    }

    @Test func `settings take durations with several units`() throws {
        #expect(try ZooKeeperConfiguration(url: "zk://h?session=1m30s").sessionTimeout == .seconds(90))
        #expect(try RedisConfiguration(url: "redis://h?timeout=1s500ms").timeout == .milliseconds(1500))
        #expect(try RedisQuorumConfiguration(url: "redis://a,b,c?guard=1m30s").restartGuard == .seconds(90))
    }
}

@Suite struct PercentEncodingTests {
    @Test func `bytes are escaped with upper-case digits, and read in either case`() {
        #expect(PercentEncoding.encode("a\0ä") { $0 == UInt8(ascii: "a") } == "a%00%C3%A4")
        #expect(PercentEncoding.encode("=", escape: UInt8(ascii: "=")) { _ in false } == "=3D")
        #expect(PercentEncoding.decode("a%00%c3%A4") == "a\0ä")
        #expect(PercentEncoding.decode("%=3D", escape: UInt8(ascii: "=")) == "%=")
    }

    @Test(arguments: ["%", "%4", "%zz", "%+5", "%FF"] as [Substring])
    func `a damaged escape is refused`(text: Substring) { #expect(PercentEncoding.decode(text) == nil) }

    @Test func `a URL has no NUL`() { #expect(URLText.decoded("a%00") == nil) }
}
