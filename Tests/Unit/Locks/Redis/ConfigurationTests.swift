// SPDX-License-Identifier: Apache-2.0

import HoldfastCore
import HoldfastRedis
import Testing

/// What URLs and permissions may say.
@Suite("Configuration of Redis stores")
struct ConfigurationTests {
    @Test(arguments: [
        "redis://h?ca=/x", "redis://h?verify=none", "rediss://h?verify=maybe", "rediss://h?key=/x", "rediss://h?ca=",
        "redis+unix://h/x", "redis+unix:relative", "redis+unix:///\(String(repeating: "x", count: 120))",
    ])
    func `what makes no sense is refused`(url: String) {
        let error = #expect(throws: LockError.self) { try RedisConfiguration(url: url) }
        #expect(error?.code == .invalidArgument)
    }

    @Test
    func `an address replaces all of the one before`() throws {
        let address = RedisAddress(host: "a", port: 7000)
        let urls: [(String, RedisEndpoint)] = [
            ("redis://a:7000", .server(address)), ("redis+unix:///run/redis.sock", .socket(path: "/run/redis.sock")),
            ("redis+sentinel://a:7000/locks", .sentinel(RedisSentinels(addresses: [address], name: "locks"))),
            ("redis+cluster://a:7000", .cluster([address])),
        ]
        var configuration = RedisConfiguration()
        for (url, endpoint) in urls {
            #expect(try RedisConfiguration(url: url).endpoint == endpoint)
            configuration.endpoint = endpoint
            #expect(configuration.endpoint == endpoint)
            #expect(configuration.description == RedisConfiguration(endpoint).description)
        }
    }

    @Test
    func `whatever a script calls is among the least permissions`() {
        let rules = Set(RedisPermissions.rules(prefix: ""))
        let scripts = [
            LockScripts.acquire, LockScripts.acquireOnNode, LockScripts.release, LockScripts.handOver,
            LockScripts.withdraw, LockScripts.renew, LockScripts.convert, LockScripts.revoke, LockScripts.force,
            LockScripts.status, LockScripts.waits, LockScripts.yield, LockScripts.lift,
        ]
        for script in scripts {
            let calls = script.source.split(separator: "call('").dropFirst().map { $0.prefix { $0 != "'" } }
            #expect(!calls.isEmpty)
            #expect(!["MAXIMUM_", "HEAD_START", "WAIT_MEMORY"].contains(where: script.source.contains), "no limit")
            #expect(!["_RECORD", "_FORMAT", "_LENGTH"].contains(where: script.source.contains), "no constant")
            // Only a cluster's channels end in a way that makes it called.
            for call in Set(calls) where call != "SPUBLISH" { #expect(rules.contains("+\(call.lowercased())")) }
        }
    }

    @Test
    func `there is none unless it is asked for`() throws {
        #expect(try RedisLockStore(url: "redis://h").executor == nil)
        #expect(try RedisLockStore(url: "redis://h?executor=pool").executor == nil)
        #expect(try RedisLockStore(url: "redis://h?executor=loop").executor != nil)
        for url in ["redis://h?executor=fast", "redis://a,b,c?executor=loop"] {
            let error = #expect(throws: LockError.self) { try RedisQuorumConfiguration(url: url) }
            #expect(error?.code == .invalidArgument)
        }
    }
}
