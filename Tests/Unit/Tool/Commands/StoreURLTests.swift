// SPDX-License-Identifier: Apache-2.0

import CommandTestSupport
import HoldfastCommands
import HoldfastConsole
import HoldfastCore
import HoldfastKit
import HoldfastTestSupport
import Testing

@Suite
struct StoreURLTests {
    @Test(arguments: [
        ("memory:", StoreURL.memory), ("sqlite:", .sqlite(path: nil)), ("sqlite:./l.db", .sqlite(path: "./l.db")),
        ("sqlite:/var/l.db", .sqlite(path: "/var/l.db")), ("sqlite:///var/l.db", .sqlite(path: "/var/l.db")),
        ("SQLite:/x", .sqlite(path: "/x")), ("redis://h:6379/0", .redis(url: "redis://h:6379/0")),
        ("rediss://h", .redis(url: "rediss://h")),
        ("redis+unix:///s", .redis(url: "redis+unix:///s")), ("redis://a,b,c", .redis(url: "redis://a,b,c")),
        ("redis+sentinel://a,b/main", .redis(url: "redis+sentinel://a,b/main")),
        ("zookeeper://a,b:2182/x", .zookeeper(url: "zookeeper://a,b:2182/x")),
    ])
    func `URLs select stores`(text: String, url: StoreURL) throws {
        #expect(try StoreURL(text) == url)
    }

    @Test(arguments: [
        "sqlite:/x/l.db\r", " sqlite:/x/l.db \n", "sqlite:/x/l.db\u{A0}", "\u{FEFF}sqlite:/x/l.db\u{200B}",
        "\"sqlite:/x/l.db\"", "'sqlite:/x/l.db' ", "sqlite:/x/l.db?mode=rwc", "sqlite:/x/l.db?cache=shared&mode=rw",
        "sqlite:///x/l.db?",
    ])
    func `white space, quotation marks and known options do not change the store`(text: String) throws {
        #expect(try StoreURL(text) == .sqlite(path: "/x/l.db"))
    }

    @Test(arguments: ["sqlite:////x/l.db", "file:////x", "sqlite:///x/l.db", "sqlite:"])
    func `a worker process is given a URL of the same store`(text: String) throws {
        #expect(try StoreURL(StoreURL(text).text) == StoreURL(text))
    }

    @Test
    func `a question mark can be a part of a file name`() throws {
        #expect(try StoreURL("sqlite:/x/what?.db") == .sqlite(path: "/x/what?.db"))
    }

    @Test
    func `an empty HOLDFAST_STORE is an error, and does not select the default file`() throws {
        var options = StoreOptions()
        (options.store, options.storeFile) = (nil, nil)
        #expect(try options.url(environment: Environment([:])) == .sqlite(path: nil))
        for value in ["", " ", "\r\n", "\"\""] {
            let error = #expect(throws: CommandFailure.self) {
                try options.url(environment: Environment(["HOLDFAST_STORE": value]))
            }
            #expect(error?.status == ExitStatus.configuration)
        }
    }

    @Test(arguments: [
        "", "locks.db", "sqlite:/x/?mode=rwc", "sqlite:/x/", "sqlite:/x?mode=memory", "sqlite:/x?mode=rwc&canary=1",
        "memory:x", "sqlite://host/x", "redis:h", "redis://", "redis://user:canary@",
        "redis+unix://canary@h/s", "redis://a,b?canary", "redis://:ca/canary@h:6379/0", "redis://:c@canary/word@h",
        "redis://:ca?canary@h",
        "redis://canary@a,b", "zookeeper://canary@h", "http://canary@h", "zookeeper://u:ca/canary@h",
        "zookeeper://u:canary@h?layout=canary", "zookeepers://u:canary@h", "sqlite:/a\0b", "sqlite:canary.db",
        "sqlite:~/canary.db", "canary@h:6379/0", "canary\u{1B}:x", "redis+cluster://:1?canary=%@h",
    ])
    func `an invalid URL is rejected with a message that does not contain it`(text: String) {
        let problem = #expect(throws: StoreURL.Problem.self) { try StoreURL(text) }
        if !text.hasPrefix("canary") { #expect(problem?.description.contains("canary") == false) }
        #expect(problem?.description.contains("\u{1B}") == false)
    }

    @Test(arguments: [
        "redis://:canary@h:6379/0", "redis://canary:canary@h:6379", "redis://u:can@canary@h:6379",
        "redis://canary@h:6379",
    ])
    func `the description contains no user and no password`(text: String) throws {
        #expect(try StoreURL(text).description == "redis://h:6379")
        #expect(try StoreURL(text).text == text)
    }

    @Test(arguments: ["redis", "redis+cluster", "zookeeper", "memcached", "nats", "hazelcast"])
    func `an at sign that is joined with its neighbour ends the password`(scheme: String) throws {
        #expect(try StoreURL("\(scheme)://u:canary\u{600}@h:1").description == "\(scheme)://h:1")
        #expect((try? StoreURL("\(scheme)://u:canary@\u{301}h:1"))?.description.contains("canary") != true)
    }

    @Test
    func `URLs of Sentinels and clusters list several hosts, and are shown without passwords`() throws {
        for (url, shown) in [
            ("redis+cluster://u:canary@a,b:7000", "redis+cluster://a:6379,b:7000"),
            ("rediss+cluster://:canary@a", "rediss+cluster://a:6379"),
            ("redis-sentinel://u:canary@a,b/main", "redis+sentinel://a:26379,b:26379/main"),
        ] {
            let store = try StoreURL(url)
            #expect(store.description == shown)
            #expect(store.text == url)
            #if !TLS
            if url.hasPrefix("rediss") { continue }
            #endif
            #expect(try StoreFactory.make(store).capabilities.name == "redis")
        }
    }

    @Test
    func `only a store with its own thread can run its callers there`() throws {
        for url in ["sqlite:/x", "redis://h", "redis+cluster://a,b?timeout=2s", "redis+sentinel://a,b/m"] {
            #expect(StoreFactory.executor(of: try StoreFactory.make(StoreURL(url))) == nil)
            #expect(StoreFactory.executor(of: try StoreFactory.makeRunningCallers(StoreURL(url))) != nil)
        }
        for url in ["memory:", "redis://a,b,c", "zookeeper://h"] {
            let error = #expect(throws: CommandFailure.self) { try StoreFactory.makeRunningCallers(StoreURL(url)) }
            #expect(error?.status == ExitStatus.configuration)
        }
    }
}
