// SPDX-License-Identifier: Apache-2.0

import HoldfastAccess
import Testing

@Suite
struct NetworkTests {
    @Test(arguments: [
        ("10.0.0.1", "10.0.0.1"), ("::ffff:10.0.0.1", "10.0.0.1"), ("::FFFF:a00:1", "10.0.0.1"),
        ("0:0:0:0:0:ffff:10.0.0.1", "10.0.0.1"), ("0.0.0.0", "0.0.0.0"), ("::", "::"), ("::1", "::1"),
        ("2001:DB8:0:0:0:0:0:1", "2001:db8::1"), ("2001:db8:0:0:1:0:0:1", "2001:db8::1:0:0:1"),
        ("2001:db8:0:1:1:1:1:1", "2001:db8:0:1:1:1:1:1"), ("1::", "1::"), ("1:2:3:4:5:6:7::", "1:2:3:4:5:6:7:0"),
        ("fe80::1%eth0", "fe80::1"), ("64:ff9b::192.0.2.33", "64:ff9b::c000:221"),
    ])
    func `addresses are read in all their forms`(text: String, normal: String) {
        #expect(IPAddress(text)?.description == normal)
    }

    @Test(arguments: [
        "", " ", "010.0.0.1", "10.0.0.01", "10.0.0", "10.0.0.1.", "10.0.0.256", "10.0.0.+1", "10.0.0.1 ", "0x7f.0.0.1",
        "2130706433", "127.1", "10.0.0.1%eth0", "2001:db8::1%eth0", "fe80::1%", "::ffff:010.0.0.1", ":", ":::",
        "1::2::3",
        "1:2:3:4:5:6:7", "1:2:3:4:5:6:7:8:9", "1:2:3:4:5:6:7::8", "12345::", "g::", ":1::", "1:", "+1::", "::1.2.3.4:5",
        "10.0.0.1\0x", "::1\0", "1", "a00", "ffff.1.2.3", "%eth0",
        "1.2.3.4::", "[::1]", "localhost", "１０.0.0.1", "10.0.0.1\n", String(repeating: "1:", count: 10_000),
    ])
    func `other strings are not addresses`(text: String) { #expect(IPAddress(text) == nil) }

    @Test(arguments: [
        ("10.0.0.0/8", "10.255.255.255", true), ("10.0.0.0/8", "11.0.0.0", false),
        ("10.0.0.0/8", "::ffff:10.1.2.3", true), ("::ffff:10.0.0.0/104", "10.1.2.3", true),
        ("::ffff:10.0.0.0/104", "11.1.2.3", false), ("0.0.0.0/0", "203.0.113.9", true), ("0.0.0.0/0", "::1", false),
        ("::/0", "2001:db8::1", true), ("::/0", "10.0.0.1", false), ("::/80", "::ffff:10.0.0.1", false),
        ("192.0.2.7", "192.0.2.7", true), ("192.0.2.7", "192.0.2.6", false), ("192.0.2.6/31", "192.0.2.7", true),
        ("2001:db8::/33", "2001:db8:7fff::1", true), ("2001:db8::/33", "2001:db8:8000::1", false),
        ("::1/128", "::1", true), ("::1", "127.0.0.1", false),
    ])
    func `a network contains its addresses only`(network: String, caller: String, isInside: Bool) throws {
        #expect(try IPNetwork(network).contains(address(caller)) == isInside)
    }

    @Test(arguments: [
        ("10.1.2.3/8", "write 10.0.0.0/8"), ("10.0.0.1/0", "write 0.0.0.0/0"),
        ("2001:db8::1/64", "write 2001:db8::/64"),
        ("10.0.0.0/33", "from 0 to 32"), ("::/129", "from 0 to 128"), ("10.0.0.0/", "from 0 to 32"),
        ("10.0.0.0/+8", "from 0 to 32"), ("10.0.0.0/08", "from 0 to 32"), ("10.0.0.0/8/8", "from 0 to 32"),
        ("10.0.0.0/255.0.0.0", "from 0 to 32"), ("010.0.0.0/8", "not a network"), ("10/8", "not a network"),
        ("*", "not a network"), ("", "not a network"), ("fe80::%eth0/64", "not a network"),
        ("::ffff:10.0.0.0/8", "IPv4 address with a length for IPv6"),
    ])
    func `a network with a mistake is refused with the cause`(text: String, cause: String) {
        let error = #expect(throws: AccessPolicyError.self) { try IPNetwork(text) }
        #expect(error?.message.contains(cause) == true)
    }

    @Test(arguments: ["10.0.0.0/8", "0.0.0.0/0", "::/0", "2001:db8::/32", "192.0.2.7", "::1"])
    func `a network is written as it was read`(text: String) throws {
        #expect(try IPNetwork(text).description == text)
    }
}

@Suite
struct ProxyTests {
    private let proxies: TrustedProxies

    init() throws { self.proxies = TrustedProxies([try IPNetwork("10.0.0.0/24"), try IPNetwork("fd00::5")]) }

    private func caller(behind connection: String, _ values: String...) -> String? {
        self.proxies.caller(behind: IPAddress(connection), forwardedFor: values)?.description
    }

    @Test
    func `the header is read from the right, through listed proxies only`() {
        #expect(self.caller(behind: "10.0.0.1", "203.0.113.9") == "203.0.113.9")
        #expect(self.caller(behind: "10.0.0.1", "127.0.0.1, 203.0.113.9") == "203.0.113.9")
        #expect(self.caller(behind: "::ffff:10.0.0.1", "1.1.1.1, 203.0.113.9,fd00::5 , 10.0.0.2") == "203.0.113.9")
        #expect(self.caller(behind: "10.0.0.1", "127.0.0.1", "203.0.113.9") == "203.0.113.9")
        #expect(self.caller(behind: "203.0.113.9", "127.0.0.1") == "203.0.113.9")
        #expect(self.caller(behind: "10.0.0.1", "10.0.0.3, 10.0.0.2") == "10.0.0.3")
        #expect(
            TrustedProxies().caller(behind: IPAddress("127.0.0.1"), forwardedFor: ["1.1.1.1"])?.description
                == "127.0.0.1"
        )
    }

    @Test(arguments: [
        "", "unknown", "1.1.1.1, nonsense", "1.1.1.1,", "010.0.0.1", "1.1.1.1:x", "[::1", "::1]:80", "\"", "[::1]80",
    ])
    func `garbage ends the search at the last proxy`(value: String) {
        #expect(self.caller(behind: "10.0.0.1", value) == "10.0.0.1")
        #expect(self.caller(behind: "10.0.0.1", "\(value), 10.0.0.2") == "10.0.0.2")
        #expect(self.caller(behind: "10.0.0.1") == "10.0.0.1")
    }

    @Test
    func `addresses can have ports and brackets`() {
        #expect(self.caller(behind: "10.0.0.1", "203.0.113.9:4711") == "203.0.113.9")
        #expect(self.caller(behind: "10.0.0.1", "[2001:db8::1]:4711") == "2001:db8::1")
        #expect(self.caller(behind: "10.0.0.1", "2001:db8::1") == "2001:db8::1")
    }

    @Test
    func `the header of RFC 7239 is read if the proxies write it`() {
        var proxies = self.proxies
        proxies.header = .forwarded
        func caller(_ values: String...) -> String? {
            proxies.caller(behind: IPAddress("10.0.0.1"), forwardedFor: values)?.description
        }
        #expect(caller("for=192.0.2.43, For=\"[2001:db8:cafe::17]:4711\";proto=https") == "2001:db8:cafe::17")
        #expect(caller("proto=http; for=203.0.113.9;by=10.0.0.1") == "203.0.113.9")
        // An open quotation mark does not hide what the proxy adds.
        #expect(caller("for=\"1.1.1.1, for=203.0.113.9") == "203.0.113.9")
        for garbage in ["for=_hidden", "for=unknown", "by=1.1.1.1", "for=1.1.1.1;for=2.2.2.2", "1.1.1.1"] {
            #expect(caller(garbage) == "10.0.0.1")
        }
    }

    @Test
    func `a proxy on a Unix socket is trusted only if it is listed`() {
        #expect(self.proxies.caller(behind: nil, forwardedFor: ["1.1.1.1"]) == nil)
        let local = TrustedProxies(usesUnixSocket: true)
        #expect(local.caller(behind: nil, forwardedFor: ["1.1.1.1"])?.description == "1.1.1.1")
        #expect(local.caller(behind: nil, forwardedFor: []) == nil)
    }
}
