// SPDX-License-Identifier: Apache-2.0

import HoldfastCache
import HoldfastHazelcast
import HoldfastMemcached
import HoldfastNATS
import Testing

@Suite struct TransportSettingsTests {
    private static let secureSchemes = ["memcached": "memcacheds", "nats": "tls", "hazelcast": "hazelcasts"]

    private func configuration(_ url: String) throws -> any TransportConfiguration {
        if url.hasPrefix("memcached") { return try MemcachedConfiguration(url: url) }
        if url.hasPrefix("hazelcast") { return try HazelcastConfiguration(url: url) }
        return try NATSConfiguration(url: url)
    }

    private func message(_ body: () throws -> Any) -> String {
        do { return "accepted: \(try body())" } catch { return "\(error)" }
    }

    @Test(arguments: secureSchemes.values.sorted())
    func `a URL sets up TLS`(_ scheme: String) throws {
        let configuration = try self.configuration("\(scheme)://u:p@h:1?ca=/a&cert=/b&key=/c&sni=d&verify=none")
        let tls = try #require(configuration.tls)
        #expect([tls.authorityFile, tls.certificateFile, tls.keyFile, tls.serverName] == ["/a", "/b", "/c", "d"])
        #expect(tls.verification == .none && "\(configuration)" == "\(scheme)://h:1")
        #expect(try self.configuration("\(scheme)://h").tls?.verification == .full)
        for (settings, reason) in [("key=/k", "needs cert="), ("ca=", "empty"), ("verify=no", "full or none")] {
            #expect(self.message { try self.configuration("\(scheme)://h?\(settings)") }.contains(reason))
        }
    }

    @Test(arguments: secureSchemes.keys.sorted())
    func `a setting of TLS is refused in a URL without it`(_ scheme: String) throws {
        #expect(try self.configuration("\(scheme)://h").tls == nil)
        let secure = try #require(Self.secureSchemes[scheme])
        #expect(self.message { try self.configuration("\(scheme)://h?ca=/a") }.contains("write \(secure)://"))
    }

    @Test(arguments: secureSchemes.keys.sorted())
    func `keep-alive is on, and has a range`(_ scheme: String) throws {
        #expect(try self.configuration("\(scheme)://h").keepAlive == .seconds(30))
        #expect(try self.configuration("\(scheme)://h?keepalive=2m").keepAlive == .seconds(120))
        #expect(try self.configuration("\(scheme)://h?keepalive=off").keepAlive == nil)
        for value in ["0", "500ms", "3h", "soon", ""] {
            #expect(self.message { try self.configuration("\(scheme)://h?keepalive=\(value)") }.contains("1s to 2h"))
        }
    }

    @Test func `TLS that cannot be set up creates no client`() throws {
        #if TLS
        let reason = "ca= names a file that is missing"
        #else
        let reason = "build with the package trait TLS"
        #endif
        #expect(self.message { try MemcachedTier(url: "memcacheds://h?ca=/missing") }.contains(reason))
        #expect(self.message { try NATSCacheTier(url: "tls://h?ca=/missing") }.contains(reason))
        #expect(self.message { try NATSCacheBus(url: "tls://h?ca=/missing") }.contains(reason))
        #expect(self.message { try HazelcastTier(url: "hazelcasts://h?ca=/missing") }.contains(reason))
        var both = try NATSConfiguration(url: "tls://h")
        both.secure = { _, _ in }
        #expect(self.message { try NATSCacheBus(both) }.contains("only one"))
    }
}
