// SPDX-License-Identifier: Apache-2.0

import CommandTestSupport
import HoldfastSystem
import HoldfastTestSupport
import NIOCore
import Testing

@testable import HoldfastHazelcast

/// Compares messages with the files `VERSION.protocol.compatibility[.null].binary` of Hazelcast's own tests.
///
/// They have every message of the protocol, with the same value for all parameters of a type.
@Suite(
    .fault,
    .enabled(
        if: getenv("HOLDFAST_HAZELCAST_FILES") != nil,
        "set HOLDFAST_HAZELCAST_FILES to the directory of the files"
    )
)
struct GoldenFileTests {
    private let text = "localhost"
    private let data = Array("111313123131313131".utf8)
    private let long: Int64 = -50_992_225

    /// Returns the messages of a file by their types.
    private func messages(_ version: String, kind: String = "binary") throws -> [Int32: [Frame]] {
        let path = "\(String(cString: getenv("HOLDFAST_HAZELCAST_FILES")))/\(version).protocol.compatibility.\(kind)"
        var (reader, messages) = (MessageReader(), [Int32: [Frame]]())
        reader.append(ByteBuffer(bytes: TestDirectory.bytes(of: path)))
        while let frames = try reader.next() { messages[try frames[0].integer(at: 0)] = frames }
        return messages
    }

    @Test func `requests have the same bytes`() throws {
        let map = MapRequests(name: self.text, thread: self.long)
        var login = Authentication(
            cluster: self.text,
            user: self.text,
            password: self.text,
            uuid: (123_456_789, 987_654_321)
        )
        (login.serializationVersion, login.labels) = (113, [self.text])
        (login.clientType, login.clientVersion, login.clientName) = (self.text, self.text, self.text)
        let requests = [
            login.request, .ping, map.get(self.data), map.getEntryView(self.data),
            map.replaceIfSame(self.data, expected: self.data, value: self.data),
            map.putIfAbsent(self.data, value: self.data, timeToLive: self.long),
            map.set(self.data, value: self.data, timeToLive: self.long), map.setTimeToLive(self.data, to: self.long),
            map.fetchKeys(of: 0, pointers: [25, 25], count: 25),
        ]
        let golden = try self.messages("2.0")
        for request in requests {
            var (buffer, reader) = (ByteBuffer(), MessageReader())
            request.encode(number: 0, partition: -1, into: &buffer)
            reader.append(buffer)
            #expect(try reader.next() == golden[request.type, default: []])
        }
    }

    @Test(arguments: 0...9)
    func `replies of each version are read`(_ minor: Int) throws {
        let (golden, null) = (try self.messages("2.\(minor)"), try self.messages("2.\(minor)", kind: "null.binary"))
        func reply(_ type: Int32, in messages: [Int32: [Frame]]) throws -> HazelcastReply {
            HazelcastReply(frames: try #require(messages[type]))
        }
        for messages in [golden, null] { #expect(try reply(0x0101, in: messages).authentication() == (113, 25)) }
        for type: Int32 in [0x01_0201, 0x01_0E01] {
            #expect(try reply(type, in: golden).data() == self.data)
            #expect(try reply(type, in: null).data() == nil)
        }
        #expect(try reply(0x01_0501, in: golden).boolean())
        let view = try #require(try reply(0x01_1D01, in: golden).entryView())
        #expect(view == (self.long, self.long, self.long))
        #expect(try reply(0x01_1D01, in: null).entryView() == nil)
        #expect(try reply(0x01_3701, in: golden).fetchedKeys() == ([25, 25], [self.data]))
    }
}
