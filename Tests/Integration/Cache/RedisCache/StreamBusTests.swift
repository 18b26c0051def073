// SPDX-License-Identifier: Apache-2.0

import HoldfastCache
import HoldfastContracts
import HoldfastRedisCache
import HoldfastTestSupport
import RedisTestSupport
import Testing

@Suite("A bus on a Redis stream", .timeLimit(.minutes(15)))
struct StreamBusTests {
    /// A bus with a stream of its own.
    private struct Bench {
        let server: RedisServer
        let stream = CacheEntry.channel()

        init() async throws { self.server = try await SharedServers.redis.value }

        func bus(createsStream: Bool = true) throws -> RedisStreamBus {
            let connection = try RedisCacheConnection(url: self.server.url + "?timeout=60s")
            return RedisStreamBus(connection, stream: self.stream, createsStream: createsStream)
        }

        /// Closes the connections of all buses on streams.
        func disconnect() throws {
            for client in try self.server.execute("CLIENT", "LIST").split(separator: "\n") {
                let fields = client.split(separator: " ")
                guard fields.contains("cmd=xread"), let id = fields.first(where: { $0.hasPrefix("id=") }) else {
                    continue
                }
                _ = try self.server.execute("CLIENT", "KILL", "ID", String(id.dropFirst(3)))
            }
        }
    }

    @Test(arguments: TierContract.busCases)
    func `keeps the contract of buses`(_ promise: TierContract.BusCase) async throws {
        let bench = try await Bench()
        try await promise.check { try bench.bus() }
    }

    @Test
    func `delivers what was sent during a short disconnection, and reports no interruption`() async throws {
        let bench = try await Bench()
        let (bus, other) = (try bench.bus(), try bench.bus())
        let log = BusLog(bus)
        try await running([bus]) {
            try await log.wait("for messages") { $0.contains(.listening) }
            for number in UInt8(0)..<20 {
                try bench.disconnect()
                try await other.publish([number])
            }
            try await log.wait("all messages") { $0.count >= 21 }
            #expect(log.events == [.listening] + (UInt8(0)..<20).map { .message([$0]) })
        }
    }

    @Test
    func `delivers many messages of a long disconnection, and listens again`() async throws {
        let bench = try await Bench()
        let proxy = try FaultProxy(to: bench.server.port, isFramed: false)
        let connection = try RedisCacheConnection(url: "redis://127.0.0.1:\(proxy.port)?timeout=2s")
        let (bus, other) = (RedisStreamBus(connection, stream: bench.stream), try bench.bus())
        let log = BusLog(bus)
        try await running([bus]) {
            try await log.wait("for messages") { $0.last == .listening }
            let before = log.events
            proxy.refuse()
            proxy.cut()
            try await log.wait("the interruption") { $0.last == .interrupted }
            let messages = (UInt8(0)..<250).map { [$0] }
            for message in messages { try await other.publish(message) }
            proxy.pass()
            try await log.wait("the end of the interruption") { $0.count >= before.count + 252 }
            #expect(BusLog.messages(log.events) == messages && log.events.last == .listening)
        }
    }

    @Test
    func `reports an interruption when messages are gone`() async throws {
        let bench = try await Bench()
        let bus = try bench.bus()
        let log = BusLog(bus)
        try await running([bus]) {
            try await log.wait("for messages") { $0.contains(.listening) }
            _ = try bench.server.execute("DEL", bench.stream)
            try await bus.publish([1])
            try await log.wait("the interruption") { $0.starts(with: [.listening, .interrupted, .listening]) }
            try await bus.publish([2])
            try await log.wait("the next message") { $0.last == .message([2]) }
        }
    }

    @Test
    func `expires when nobody uses it, and is not created by operators`() async throws {
        let bench = try await Bench()
        let (bus, operators) = (try bench.bus(), try bench.bus(createsStream: false))
        try await operators.publish([1])
        #expect(try bench.server.execute("EXISTS", bench.stream) == "0")
        let log = BusLog(bus)
        try await running([bus]) {
            try await log.wait("for messages") { $0.contains(.listening) }
            try await operators.publish([2])
            try await log.wait("the message") { $0.contains(.message([2])) }
            try await eventually { (Int(try bench.server.execute("TTL", bench.stream)) ?? 0) > 0 }
        }
    }

    @Test
    func `refuses a stream of another program`() async throws {
        let bench = try await Bench()
        _ = try bench.server.execute("XADD", bench.stream, "*", "a", "1", "b", "2")
        let bus = try bench.bus()
        let error = await #expect(throws: CacheError.self) { try await bus.run() }
        #expect(error?.code == .tierRefused)
        _ = try bench.server.execute("DEL", bench.stream)
    }
}
