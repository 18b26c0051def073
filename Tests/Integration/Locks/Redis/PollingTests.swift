// SPDX-License-Identifier: Apache-2.0

import HoldfastCore
import HoldfastRedisClient
import HoldfastTestSupport
import HoldfastTesting
import NIOCore
import NIOPosix
import RedisTestSupport
import Testing

/// Callers that use the socket of an idle connection themselves.
///
/// The tests run one after the other, because a caller that polls occupies a thread.
@Suite("Polling for replies", .timeLimit(.minutes(15)), .serialized)
struct PollingTests {
    /// A connection whose socket is lent.
    private final class Subject: Sendable {
        let poller: ReplyPoller
        let connection: CommandConnection

        /// - Parameters:
        ///   - port: The port of the server.
        ///   - limit: How long a caller polls; by default so long that the speed of the machine does not matter.
        init(port: Int, limit: TimeAmount = .seconds(60)) async throws {
            var configuration = RedisConfiguration(port: port)
            configuration.timeout = .seconds(60)
            configuration.allowsEviction = true
            self.poller = ReplyPoller(limit: limit, permit: ReplyPoller.Permit())
            self.connection = CommandConnection(
                try Connector(configuration, loop: MultiThreadedEventLoopGroup.singleton.any()),
                poller: self.poller
            )
            for _ in 0..<PollingPolicy.firstPause { try await self.expectEcho() }
            #expect(self.poller.exchanges == 0)
        }

        deinit { self.connection.close() }

        func send(_ command: String..., within limit: TimeAmount = .seconds(60)) async throws -> RedisReply {
            try await self.connection.send(.strings(command), by: .now() + limit).get()
        }

        func expectEcho(_ text: String = "hello", sourceLocation: SourceLocation = #_sourceLocation) async throws {
            let isEchoed = try await self.send("ECHO", text).text == text
            #expect(isEchoed, sourceLocation: sourceLocation)
        }
    }

    private func onRedis(limit: TimeAmount = .seconds(60)) async throws -> Subject {
        try await Subject(port: Int(try await SharedServers.redis.value.port), limit: limit)
    }

    /// Starts a server that echoes, and answers the command `ODD` with the given bytes.
    private func server(answering odd: String) async throws -> FakeServer {
        try await FakeServer { command in
            switch command[0] {
            case "ECHO": "$\(command[1].utf8.count)\r\n\(command[1])\r\n"
            case "ODD": odd
            case "INFO": "$20\r\nredis_version:7.0.15\r\n"
            default: "+OK\r\n"
            }
        }
    }

    @Test
    func `a single caller gets its replies by polling, also those of a pipeline`() async throws {
        let subject = try await self.onRedis()
        for number in 0..<20 { try await subject.expectEcho("\(number)") }
        let pipeline = ["a", "b", "c"].map { CommandRequest.strings(["ECHO", $0]) }
        let outcomes = await subject.connection.send(all: pipeline, by: .now() + .seconds(60))
        #expect(try outcomes.map { try $0.get().text } == ["a", "b", "c"])
        #expect(subject.poller.exchanges == 21)
    }

    @Test
    func `a late reply comes through the event loop`() async throws {
        let subject = try await self.onRedis(limit: .zero)
        for number in 0..<100 { try await subject.expectEcho("\(number)") }
        #expect(subject.poller.exchanges == 0)
    }

    @Test("the event loop finishes a long reply or command, and lends the socket again", arguments: [20_000, 12 << 20])
    func long(bytes: Int) async throws {
        let subject = try await self.onRedis()
        try await subject.expectEcho(String(repeating: "0123456789", count: bytes / 10))
        #expect(subject.poller.exchanges == 0)
        for _ in 0..<2 * PollingPolicy.firstPause { try await subject.expectEcho() }
        #expect(subject.poller.exchanges == 1)
    }

    @Test("each of several callers gets its own reply", arguments: [0, 50, 200, 5000])
    func several(limitInMicroseconds limit: Int64) async throws {
        let subject = try await self.onRedis(limit: .microseconds(limit))
        try await withThrowingDiscardingTaskGroup { group in
            for caller in 0..<3 {
                group.addTask { for number in 0..<200 { try await subject.expectEcho("\(caller)/\(number)") } }
            }
        }
    }

    @Test
    func `a connection that the server closes during a loan is opened again`() async throws {
        let subject = try await self.onRedis()
        let other = try await self.onRedis()
        let id = try #require(try await subject.send("CLIENT", "ID").number)
        #expect(try await other.send("CLIENT", "KILL", "ID", "\(id)").number == 1)
        try await eventually("the loss is not noticed") { !subject.connection.isReady }
        #expect(try #require(try await subject.send("CLIENT", "ID").number) != id)
    }

    @Test
    func `closing a connection closes its lent socket too`() async throws {
        let subject = try await self.onRedis()
        let other = try await self.onRedis()
        let id = try #require(try await subject.send("CLIENT", "ID").number)
        subject.connection.close()
        try await eventually("the server still sees the connection") {
            try await other.send("CLIENT", "LIST", "ID", "\(id)").text == ""
        }
        await #expect(throws: LockError.self) { try await subject.send("PING") }
    }

    @Test("surplus and invalid replies reach no caller", arguments: ["+ONE\r\n+TWO\r\n", "HTTP/1.1 400\r\n"])
    func odd(bytes: String) async throws {
        let server = try await self.server(answering: bytes)
        let subject = try await Subject(port: server.port)
        await #expect(throws: LockError.self) { try await subject.send("ODD") }
        try await eventually("the connection does not work again") {
            (try? await subject.send("ECHO", "mine"))?.text == "mine"
        }
        withExtendedLifetime(server) {}
    }

    @Test("a missing or unfinished reply ends at the deadline", arguments: ["", "$5\r\nab"])
    func silence(bytes: String) async throws {
        let server = try await self.server(answering: bytes)
        let subject = try await Subject(port: server.port, limit: .milliseconds(5))
        let error = await #expect(throws: LockError.self) { try await subject.send("ODD", within: .milliseconds(200)) }
        #expect(error?.code == .storeUnavailable)
        try await subject.expectEcho()
        withExtendedLifetime(server) {}
    }
}
