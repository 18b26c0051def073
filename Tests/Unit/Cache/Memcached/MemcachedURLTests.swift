// SPDX-License-Identifier: Apache-2.0

import HoldfastCore
import HoldfastMemcached
import Testing

@Suite struct MemcachedURLTests {
    @Test func `a URL has servers, a login and settings`() throws {
        let url =
            " memcached://us%40er:p%3Aass@a:1,b,[::1]:3?prefix=x:&ring=ketama&timeout=500ms&connections=3"
            + "&names=one,two,three&weights=1,2,3\n"
        let configuration = try MemcachedConfiguration(url: url)
        #expect(configuration.servers.map(\.address.description) == ["a:1", "b:11211", "[::1]:3"])
        #expect(configuration.servers.map(\.node.name) == ["one", "two", "three"])
        #expect(configuration.servers.map(\.node.weight) == [1, 2, 3])
        #expect((configuration.user, configuration.password) == ("us@er", "p:ass"))
        #expect(configuration.prefix == "x:" && configuration.placement == .ketama)
        #expect(configuration.timeout == .milliseconds(500) && configuration.connections == 3)
        #expect("\(configuration)" == "memcached://a:1,b:11211,[::1]:3")
        var dumped = ""
        dump(configuration, to: &dumped)
        #expect(!dumped.contains("ass"))
    }

    @Test func `a URL can name a Unix socket`() throws {
        let configuration = try MemcachedConfiguration(url: "memcached+unix:///run/m%20c.sock?prefix=a")
        #expect(configuration.servers.map(\.address) == [.socket("/run/m c.sock")])
    }

    @Test(arguments: [
        ("cache-1", "scheme"), ("redis://a", "scheme"), ("memcached://", "host"), ("memcached://a,", "host"),
        ("memcached://a:x", "port"), ("memcached://a:0", "port"), ("memcached://a:70000", "port"),
        ("memcached://secret@a", "user:password@"), ("memcached://:secret@a", "user:password@"),
        ("memcached://a/2", "prefix"), ("memcached://a?ring=x", "rendezvous"), ("memcached://a?secret=1", "timeout"),
        ("memcached://a?weights=1,2", "2 parts"), ("memcached://a?weights=0", "weight"),
        ("memcached://a,a", "same name"),
        ("memcached://a?timeout=1h", "60s"), ("memcached://a?timeout=x", "500ms"),
        ("memcached://a?connections=0", "64"),
        ("memcached://a?prefix=a%20b", "prefix"), ("memcached://::1", "brackets"), ("memcached://a#b", "%23"),
        ("memcached://u:secret%0A@a", "control"), ("memcached+unix://a/b", "host"), ("memcached+unix://", "path"),
        ("memcached://%zz", "percent"),
    ])
    func `an invalid URL is refused with the reason and without its text`(_ url: String, reason: String) {
        let error = #expect(throws: MemcachedError.self) { try MemcachedConfiguration(url: url) }
        #expect(error?.code == .invalidArgument)
        #expect(error?.message.contains(reason) == true, "\(error?.message ?? "")")
        #expect(error?.message.contains("secret") == false)
    }
}
