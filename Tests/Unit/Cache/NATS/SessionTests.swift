// SPDX-License-Identifier: Apache-2.0

import HoldfastCache
import HoldfastCore
import NIOCore
import Testing

@testable import HoldfastNATS

@Suite struct SessionTests {
    private typealias Session = NATSSession<Int>

    private static let greeting = #"INFO {"server_id":"a","max_payload":1048576,"headers":true}"# + "\r\n"
    private static let accepted = "PONG\r\nPONG\r\n"

    private func session(_ change: (inout NATSConfiguration) -> Void = { _ in }) -> Session {
        var configuration = NATSConfiguration()
        change(&configuration)
        return Session(configuration, now: .uptimeNanoseconds(0))
    }

    /// What the effects say, as text.
    private func words(_ effects: [Session.Effect]) -> [String] {
        effects.map { effect in
            switch effect {
            case .secure: "secure"
            case .write(let bytes): "write " + String(buffer: bytes)
            case .listen: "listen"
            case .announce(let servers): "announce \(servers)"
            case .deliver(let message): "deliver " + String(decoding: message.payload, as: UTF8.self)
            case .resume(let promise, .success): "sent \(promise)"
            case .resume(let promise, .failure(let error)): "failed \(promise) \(error.code)"
            case .close(let error): "close \(error.code)"
            }
        }
    }

    private func say(_ text: String, to session: inout Session) -> [String] {
        self.words(session.handle(.received(ByteBuffer(string: text))))
    }

    @Test func `logs in, subscribes, and listens when the server answers`() {
        var session = self.session { $0.login = .password(user: "u", password: "p") }
        let first = self.say(Self.greeting, to: &session)
        #expect(first.count == 1 && first[0].hasPrefix("write CONNECT {"))
        #expect(first[0].contains(#""user":"u""#) && first[0].contains(#""pass":"p""#))
        #expect(first[0].hasSuffix("}\r\nSUB holdfast.cache 1\r\nPING\r\nPING\r\n"))
        #expect(self.say(Self.accepted, to: &session) == ["listen"])
        #expect(self.say("PING\r\n", to: &session) == ["write PONG\r\n"])
    }

    @Test func `messages arrive whole, however the bytes are divided`() {
        let stream =
            Self.greeting + Self.accepted + "MSG holdfast.cache 1 8\r\na\r\nPING\r\r\n"
            + "HMSG holdfast.cache 1 reply 12 15\r\nNATS/1.0\r\n\r\nxyz\r\nMSG holdfast.cache 1 0\r\n\r\n"
        for size in [1, 2, 3, 7, 1000] {
            var session = self.session()
            var found: [String] = []
            var rest = Array(stream.utf8)[...]
            while !rest.isEmpty {
                found += self.words(session.handle(.received(ByteBuffer(bytes: rest.prefix(size)))))
                rest = rest.dropFirst(size)
            }
            #expect(
                Array(found.dropFirst()) == ["listen", "deliver a\r\nPING\r", "deliver xyz", "deliver "],
                "\(size)"
            )
        }
    }

    @Test func `a message counts as sent when the server has answered after it`() {
        var session = self.session()
        let later = NIODeadline.uptimeNanoseconds(1_000_000_000)
        #expect(self.words(session.handle(.publish([65], 1, deadline: later))) == ["failed 1 tierUnavailable"])
        _ = self.say(Self.greeting + Self.accepted, to: &session)
        #expect(
            self.words(session.handle(.publish([65], 2, deadline: later)))
                == ["write PUB holdfast.cache 1\r\nA\r\nPING\r\n"]
        )
        #expect(self.say("PONG\r\n", to: &session) == ["sent 2"])
        _ = session.handle(.publish([65], 3, deadline: later))
        #expect(self.words(session.handle(.time(.uptimeNanoseconds(999_999_999)))) == [])
        #expect(self.words(session.handle(.time(later))) == ["close tierUnavailable"])
        let lost = Session.Event.lost(CacheError(.tierUnavailable, "gone"))
        #expect(self.words(session.handle(lost)) == ["failed 3 tierUnavailable"])
        #expect(self.words(session.handle(lost)) == [])
    }

    @Test func `a silent server is asked, and left when it does not answer`() {
        var session = self.session()
        _ = self.say(Self.greeting + Self.accepted, to: &session)
        #expect(self.words(session.handle(.time(.uptimeNanoseconds(5_000_000_000)))) == ["write PING\r\n"])
        #expect(self.words(session.handle(.time(.uptimeNanoseconds(9_000_000_000)))) == [])
        #expect(self.words(session.handle(.time(.uptimeNanoseconds(10_000_000_000)))) == ["close tierUnavailable"])
        var other = self.session()
        #expect(self.words(other.handle(.time(.uptimeNanoseconds(2_000_000_000)))) == ["close tierUnavailable"])
    }

    @Test(arguments: [
        ("HTTP/1.1 400 Bad Request\r\n", "tierUnavailable"), ("INFO nonsense\r\n", "tierUnavailable"),
        ("-ERR 'Authorization Violation'\r\n", "tierRefused"), ("-ERR 'Stale Connection'\r\n", "tierUnavailable"),
        ("-ERR 'Authentication Timeout'\r\n", "tierUnavailable"), ("-ERR 'Slow Consumer'\r\n", "tierUnavailable"),
        ("-ERR 'maximum connections exceeded'\r\n", "tierUnavailable"),
        ("-ERR 'Maximum Payload Violation'\r\n", "tierUnavailable"),
        ("-ERR 'User Authentication Expired'\r\n", "tierRefused"),
        ("-ERR 'Permissions Violation for Subscription to \"a\"'\r\n", "tierRefused"),
        ("MSG a 1 -5\r\n", "tierUnavailable"), ("MSG a 1 99999999999\r\n", "tierUnavailable"),
        ("HMSG a 1 9 3\r\n", "tierUnavailable"), ("PONG\r\nPONG\r\nPONG\r\n", "tierUnavailable"),
        (#"INFO {"tls_required":true}"# + "\r\n", "tierRefused"),
        (String(repeating: "x", count: 300_000), "tierUnavailable"),
    ])
    func `a server that says something else is left with the reason`(_ text: String, code: String) {
        var session = self.session()
        #expect(self.say(text, to: &session).last == "close \(code)")
        #expect(self.say("MSG a 1 1\r\nx\r\n", to: &session) == [])
    }

    @Test func `a message without permission fails, and the subscription goes on`() {
        var session = self.session()
        _ = self.say(Self.greeting + Self.accepted, to: &session)
        for number in 1...2 { _ = session.handle(.publish([65], number, deadline: .distantFuture)) }
        let lines = "-ERR 'Permissions Violation for Publish to \"a\"'\r\nPONG\r\nPONG\r\nMSG a 1 1\r\nx\r\n"
        #expect(self.say(lines, to: &session) == ["failed 1 tierRefused", "sent 2", "deliver x"])
    }

    @Test func `changes beyond the limit of the server become a message that no cache can read`() {
        var session = self.session()
        _ = self.say(#"INFO {"max_payload":10}"# + "\r\n" + Self.accepted, to: &session)
        let changes = BusMessage(origin: 1, sequence: 1, namespace: "n", changes: [.changed(key: "k", version: 1)])
        #expect(
            self.words(session.handle(.publish(changes.encoded, 1, deadline: .distantFuture)))
                == ["write PUB holdfast.cache 0\r\n\r\nPING\r\n"]
        )
        let other = [UInt8](repeating: 0, count: 11)
        #expect(self.words(session.handle(.publish(other, 2, deadline: .distantFuture))) == ["failed 2 tierRefused"])
        #expect(BusMessage([]) == nil)
    }

    @Test func `the limit of the account is known before the first message`() {
        var session = self.session()
        _ = self.say(Self.greeting, to: &session)
        #expect(self.say("PONG\r\n", to: &session) == [])
        #expect(self.say(#"INFO {"max_payload":10}"# + "\r\nPONG\r\nINFO {}\r\n", to: &session) == ["listen"])
        #expect(session.maximumPayload == 10)
    }

    @Test func `TLS begins after the greeting`() {
        var session = self.session { $0.secure = { _, _ in } }
        let first = self.say(#"INFO {"tls_required":true}"# + "\r\n", to: &session)
        #expect(first.count == 2 && first[0] == "secure" && first[1].contains(#""tls_required":true"#))
    }

    @Test func `nothing but the greeting counts before TLS`() {
        var session = self.session { $0.tls = TLSSettings() }
        var other = session
        let planted = "PONG\r\nMSG a 1 1\r\nx\r\n"
        #expect(self.say(#"INFO {"tls_available":true}"# + "\r\n" + planted, to: &session).count == 2)
        #expect(self.say(Self.accepted, to: &session) == ["listen"])
        #expect(self.say("MSG a 1 1\r\nx\r\n", to: &other) == ["close tierUnavailable"])
    }

    private static let cluster = #"INFO {"tls_available":true,"connect_urls":["a:1","[::1]:2"]}"# + "\r\n"

    @Test func `announced servers count after the login, and later lists too`() {
        var session = self.session()
        #expect(self.say(Self.cluster, to: &session).count == 1)
        #expect(self.say(Self.accepted, to: &session) == ["listen", "announce [a:1, [::1]:2]"])
        let odd = #"INFO {"connect_urls":["","b:0","u@b:1","b:1,c:1","b :1",":1","b:3"]}"# + "\r\n"
        #expect(self.say(odd, to: &session) == ["announce [b:3]"])
        #expect(self.say(#"INFO {"connect_urls":["a:1"]}"# + "\r\nINFO {}\r\nINFO ?\r\n", to: &session) == [])
        var deaf = self.session { $0.discoversServers = false }
        #expect(self.say(Self.cluster + Self.accepted + Self.cluster, to: &deaf).last == "listen")
    }

    @Test func `with the authorities of the system, only an encrypted list of servers counts`() {
        var session = self.session { $0.tls = TLSSettings() }
        _ = self.say(Self.cluster, to: &session)
        #expect(self.say(Self.accepted, to: &session) == ["listen"])
        #expect(self.say(Self.cluster, to: &session) == ["announce [a:1, [::1]:2]"])
    }
}

@Suite struct ConfigurationTests {
    @Test func `a URL has servers, a login and settings`() throws {
        let configuration = try NATSConfiguration(url: " nats://u:p%40@a,[::1]:5?subject=x.y&timeout=500ms\n")
        #expect(configuration.servers.map(\.description) == ["a:4222", "[::1]:5"])
        #expect(configuration.login == .password(user: "u", password: "p@"))
        #expect(configuration.subject == "x.y" && configuration.timeout == .milliseconds(500))
        #expect(try NATSConfiguration(url: "nats://t@a").login == .token("t"))
        #expect("\(configuration)" == "nats://a:4222,[::1]:5")
        for size in ["2GB", "2g", "2%20GiB", "2048MB", "2147483648"] {
            #expect(try NATSConfiguration(url: "nats://a?size=\(size)").bucketSize == 2 << 30)
        }
        var dumped = ""
        dump(configuration, to: &dumped)
        #expect(!dumped.contains("p@"))
    }

    @Test(arguments: [
        "tls://u:p@a,tls://u:p@b:5,tls://u:p@c?bucket=x&ca=/c", "'tls://u:p@a/, TLS://b:5,c/?ca=/c&bucket=x'",
        "tls://a?bucket=x&ca=/c,tls://u:p@b:5?bucket=x,tls://c",
    ])
    func `a list of complete URLs is one cluster`(_ list: String) throws {
        let configuration = try NATSConfiguration(url: list)
        #expect("\(configuration)" == "tls://a:4222,b:5,c:4222")
        #expect(configuration.login == .password(user: "u", password: "p"))
        #expect(configuration.bucket == "x" && configuration.tls?.authorityFile == "/c")
    }

    @Test(arguments: [
        ("a", "scheme"), ("redis://a", "scheme"), ("nats://secret@a?ca=/c", "tls://"), ("nats://", "host"),
        ("nats://a/1", "subject"),
        ("nats://a?subject=a.*", "wildcards"), ("nats://a?subject=", "words"), ("nats://a?timeout=1h", "60s"),
        ("nats://a?secret=1", "unknown"), ("nats://a:0", "port"), ("nats://a?bucket=a.b", "letters"),
        ("nats://a?size=1.5GB", "512MB"), ("nats://a?size=99999999999GB", "size"), ("nats://a?replicas=x", "1 to 5"),
        ("nats://a?storage=disk", "memory or file"), ("nats://a?discover=no", "on or off"),
        ("nats://a?creds=", "empty"), ("nats://a,tls://b", "same scheme"),
        ("nats://a,ws://secret@b", "several schemes"),
        ("nats://u:secret@a,nats://u:other@b", "different logins"), ("nats://a,nats://", "host"),
    ])
    func `an invalid URL is refused with the reason and without its text`(_ url: String, reason: String) {
        let error = #expect(throws: CacheError.self) { try NATSConfiguration(url: url) }
        #expect(error?.code == .invalidArgument && error?.message.contains(reason) == true, "\(error?.message ?? "")")
        #expect(error?.message.contains("secret") == false)
    }
}
