// SPDX-License-Identifier: Apache-2.0

import HoldfastCache
import HoldfastRequestClient
import HoldfastTestSupport
import HoldfastTesting
import NIOCore
import Testing

@testable import HoldfastHazelcast
@testable import HoldfastNATS

@Suite struct HazelcastProtocolTests {
    /// The numbers are those of hazelcast-python-client 5.7.
    @Test(arguments: [("", 11), ("a", 73), ("clock", 252), ("products.e.42", 30), ("products.marks", 71)])
    func `a key is in the same partition as with Hazelcast's own client`(_ key: String, partition: Int) {
        #expect(HazelcastRequest.Target.key(SerializedData.text.encode(key.utf8)).partition(of: 271) == partition)
    }

    private var message: [UInt8] {
        var buffer = ByteBuffer()
        MapRequests(name: "map").replaceIfSame([1], expected: [], value: [2, 3]).encode(
            number: 7,
            partition: 1,
            into: &buffer
        )
        return Array(buffer.readableBytesView)
    }

    @Test func `messages arrive whole, byte by byte`() throws {
        var reader = MessageReader()
        var found: [[[UInt8]?]] = []
        for byte in self.message + self.message {
            reader.append(ByteBuffer(bytes: [byte]))
            if let frames = try reader.next() { found.append(frames.dropFirst(2).map(\.bytes)) }
        }
        #expect(found == Array(repeating: [[1], [], [2, 3]], count: 2))
    }

    @Test(arguments: [
        Array("HTTP/1.1 400\r\n".utf8), [5, 0, 0, 0, 0, 0xE0], [255, 255, 255, 255, 0, 0xE0], [6, 0, 0, 0, 0, 0xE0],
    ])
    func `a server that says something else is left`(_ bytes: [UInt8]) throws {
        var session = HazelcastSession(try HazelcastConfiguration(url: "hazelcast://a"))
        guard case .close(let error)? = session.receive(ByteBuffer(bytes: bytes)).last else {
            Issue.record("the connection stays open")
            return
        }
        #expect(error.message.contains("check host and port"))
    }

    @Test func `a reply that lacks parameters is an error`() {
        let reply = HazelcastReply(frames: [Frame(content: ByteBuffer(repeating: 0, count: 13))])
        #expect(throws: CacheError.self) { try reply.check(answers: .ping) }
        #expect(throws: CacheError.self) { try reply.boolean() }
        #expect(throws: CacheError.self) { try reply.data() }
        #expect(throws: CacheError.self) { try reply.entryView() }
        #expect(throws: CacheError.self) { try reply.fetchedKeys() }
    }

    @Test(arguments: [
        ("redis://a", "scheme"), ("hazelcast://", "member"), ("hazelcast://secret@a", "password"),
        ("hazelcast://a/secret", "path"), ("hazelcast://a?map=", "names"), ("hazelcast://a?secret=1", "unknown"),
        ("hazelcast://a?timeout=soon", "60s"),
    ])
    func `an invalid URL is refused with the reason and without its text`(_ url: String, reason: String) throws {
        let error = try #require(throws: CacheError.self) { try HazelcastConfiguration(url: url) }
        #expect(error.message.contains(reason) && !error.message.contains("secret"))
    }
}

@Suite struct JetStreamReplyTests {
    private func reply(_ json: String) throws -> JetStreamReply {
        try JetStreamReply(NATSMessage(subject: "", isUnanswered: false, payload: Array(json.utf8)))
    }

    @Test(
        arguments: [
            ("1970-01-01T00:01:00Z", Duration.seconds(60)), ("1970-01-01T00:00:01.5Z", .milliseconds(1500)),
            ("1970-01-01T01:00:00.000000007+01:00", .nanoseconds(7)), ("yesterday", nil),
        ] as [(String, Duration?)]
    )
    func `the time of a message has any number of decimal places`(_ text: String, time: Duration?) throws {
        #expect(try self.reply(#"{"message":{"subject":"a","seq":1,"time":"\#(text)"}}"#).message?.storedAt == time)
    }

    @Test(arguments: ["", "[]", "+OK", #"{"seq":-1}"#, #"{"message":{"subject":"a","seq":1,"time":"","data":"!"}}"#])
    func `nonsense is an error`(_ json: String) {
        #expect(throws: CacheError.self) { try self.reply(json) }
    }
}
