// SPDX-License-Identifier: Apache-2.0

import HoldfastCore
import HoldfastTestSupport
import Testing
import ZooKeeperTestSupport

@testable import HoldfastZooKeeper

@Suite("ZooKeeper URLs")
struct ConfigurationTests {
    @Test("Say servers, path, user and settings")
    func whole() throws {
        let url = "zookeeper://anna:p%40ss%2Fw@h1:2182,h2,[::1]:2183/locks/a?session=6s&timeout=500ms&layout=kazoo"
        let configuration = try ZooKeeperConfiguration(url: url)
        #expect(configuration.servers == ["h1:2182", "h2:2181", "[::1]:2183"])
        #expect(configuration.root == "/locks/a")
        #expect(configuration.user == "anna")
        #expect(configuration.password == "p@ss/w")
        #expect(configuration.access == .creator)
        #expect(configuration.sessionTimeout == .seconds(6))
        #expect(configuration.timeout == .milliseconds(500))
        #expect(configuration.layout == .kazoo)
        #expect("\(configuration)" == "zookeeper://h1:2182,h2:2181,[::1]:2183/locks/a")
        var dumped = ""
        dump(configuration, to: &dumped)
        #expect(!dumped.contains("p@ss"))
    }

    @Test("A user protects the nodes, unless they are opened explicitly")
    func access() throws {
        var configuration = ZooKeeperConfiguration()
        var opened = configuration
        #expect(configuration.access == .open && !configuration.sessionSettings.usesCreatorACL)
        configuration.user = "anna"
        #expect(configuration.access == .creator && configuration.sessionSettings.usesCreatorACL)
        configuration.user = nil
        try configuration.check()

        opened.access = .open
        opened.user = "anna"
        #expect(opened.access == .open && !opened.sessionSettings.usesCreatorACL)
        #expect(try ZooKeeperConfiguration(url: "zookeeper://anna:p@h?access=open").access == .open)
    }

    @Test("Have sensible defaults", arguments: ["zookeeper://h", "zk://h/", "ZooKeeper://h:2181"])
    func defaults(_ url: String) throws {
        let configuration = try ZooKeeperConfiguration(url: url)
        #expect(configuration == ZooKeeperConfiguration(servers: ["h:2181"]))
    }

    @Test(
        "That cannot be read are refused, and not quoted",
        arguments: [
            "", "h", "redis://h", "zookeeper://", "zookeeper://,h", "zookeeper://h,", "zookeeper://h:x",
            "zookeeper://h:0",
            "zookeeper://h:70000", "zookeeper://secret@h", "zookeeper://h/secret@x",
            "zookeeper://h//a", "zookeeper://h/a/../b", "zookeeper://h/zookeeper", "zookeeper://h?session=1ms",
            "zookeeper://h?session=secret", "zookeeper://h?layout=secret", "zookeeper://h?secret=1",
            "zookeeper://h#secret",
            "zookeeper://h?access=creator", "zookeeper://a:%zz@h", "zookeeper://[::1", "zookeeper://::1",
            "zookeeper://h h",
        ]
    )
    func bad(_ url: String) {
        let error = #expect(throws: LockError.self) { _ = try ZooKeeperLockStore(url: url) }
        #expect(error?.code == .invalidArgument)
        #expect(error?.message.contains("secret") == false)
    }

    @Test(
        "Are the same with the path at each server, and with what other tools leave around them",
        arguments: [
            "zk://h1/app,h2:2182/app", "zk://h1/app/,h2:2182/app", "zk://h1,h2:2182/app\r\n",
            " \"zk://:@h1,h2:2182/app\"",
        ]
    )
    func spellings(url: String) throws {
        let configuration = try ZooKeeperConfiguration(url: url)
        #expect(configuration.servers == ["h1:2181", "h2:2182"])
        #expect(configuration.root == "/app")
        #expect(configuration.user == nil)
    }

    @Test("Are refused when the servers' paths differ", arguments: ["zk://h1/a,h2/b", "zk://h1/a,h2", "zk://h1/a,"])
    func severalPaths(url: String) { #expect(throws: LockError.self) { try ZooKeeperConfiguration(url: url) } }

    @Test("For TLS say what to do instead", arguments: ["zookeepers://h", "zks://h"])
    func tls(_ url: String) {
        let error = #expect(throws: LockError.self) { _ = try ZooKeeperLockStore(url: url) }
        #expect(error?.code == .unsupported)
        #expect(error?.message.contains("stunnel") == true)
    }

    @Test(
        "A holder treats its lock as valid for the session less half a tick and 15 %",
        arguments: [
            ("", 7000), ("?session=6s", 4100), ("?session=20s", 15_000), ("?session=60s", 45_000),
            ("?session=20s&tick=2s", 16_000), ("?tick=2s", 7500), ("?session=4s&tick=200ms", 3300),
        ]
    )
    func belief(_ settings: String, _ milliseconds: Int) throws {
        let store = try ZooKeeperLockStore(url: "zookeeper://h\(settings)")
        #expect(store.capabilities.sessionLease == .milliseconds(milliseconds))
    }

    @Test(
        "Sessions that leave nothing to believe in are refused, with one that works",
        arguments: [("session=5s&tick=2s", "session=6s"), ("session=4s", "session=6s"), ("tick=11s", "session=33s")]
    )
    func shortSessions(_ settings: String, _ advice: String) throws {
        let error = #expect(throws: LockError.self) { _ = try ZooKeeperLockStore(url: "zookeeper://h?\(settings)") }
        #expect(error?.code == .invalidArgument)
        #expect(error?.message.contains(advice) == true)
        _ = try ZooKeeperLockStore(url: "zookeeper://h?\(settings)&\(advice)")
    }

    @Test("Addresses of IPv6 are in brackets for people, and not for the library")
    func addresses() throws {
        let configuration = try ZooKeeperConfiguration(url: "zookeeper://[::1],[2001:db8::7]:2182,h:3")
        #expect(configuration.servers == ["[::1]:2181", "[2001:db8::7]:2182", "h:3"])
        #expect(HostList.text(of: configuration.servers) { _ in [] } == "::1:2181,2001:db8::7:2182,h:3")
    }

    @Test("The library gets an odd number of addresses, because it tries every second one")
    func evenAddresses() {
        let known = ["one:1": ["127.0.0.1:1"], "two:2": ["::1:2", "127.0.0.1:2"]]
        func text(_ servers: String...) -> String { HostList.text(of: servers) { known[$0] ?? [] } }
        #expect(text("one:1", "missing:3") == "one:1,missing:3,one:1")
        #expect(text("two:2") == "two:2,::1:2")
        #expect(text("two:2", "one:1") == "two:2,one:1")
    }

    @Test(
        "Only the default session may be shortened by the servers, and it assumes their default tick",
        arguments: [("", 10, 3), ("?tick=5s", 15, 5), ("?session=30s", 30, 6)]
    )
    func shortestSession(_ query: String, _ shortest: Int, _ tick: Int) throws {
        let settings = try ZooKeeperConfiguration(url: "zookeeper://h\(query)").sessionSettings
        #expect(settings.sessionTimeout == .seconds(30))
        #expect(settings.shortestTimeout == .seconds(shortest))
        #expect(settings.tick == .seconds(tick))
    }

    @Test("Ticks that are none are refused", arguments: ["session=3s&tick=2s", "tick=0s", "tick=x"])
    func ticks(_ settings: String) {
        let error = #expect(throws: LockError.self) { _ = try ZooKeeperLockStore(url: "zookeeper://h?\(settings)") }
        #expect(error?.code == .invalidArgument)
    }

    @Test(
        "A library whose handle nobody has checked is refused",
        arguments: ["3.6.4", "3.10.0", "3.70.1", "4.0.0", ""]
    )
    func unknownLibrary(version: String) throws {
        let error = #expect(throws: LockError.self) { try ZooKeeperClientVersion.check(version) }
        #expect(error?.code == .unsupported)
        #expect(error?.message.contains("libzookeeper \(version), and Holdfast knows only 3.7 to 3.9") == true)
    }

    @Test("A known library is accepted", arguments: ["3.7.0", "3.8.4", "3.9.6", ZooKeeperClientVersion.text])
    func knownLibrary(version: String) throws { try ZooKeeperClientVersion.check(version) }

    @Test("The layouts of others have only their modes")
    func modes() throws {
        let own = try ZooKeeperLockStore(url: "zookeeper://h")
        #expect(own.capabilities.modes == Set(LockMode.Kind.allCases))
        let plain = try ZooKeeperLockStore(url: "zookeeper://h?layout=curator-rw")
        #expect(plain.capabilities.modes == [.exclusive, .shared])
    }
}
