// SPDX-License-Identifier: Apache-2.0

import HoldfastMemcached
import HoldfastTestSupport
import HoldfastTesting
import NIOCore
import Synchronization
import Testing

@Suite("The Memcached client", .timeLimit(.minutes(5)))
struct ClientTests {
    private func client(_ url: String) throws -> MemcachedClient {
        try MemcachedClient(MemcachedConfiguration(url: url))
    }

    @Test func `items are written, read, replaced on conditions and deleted`() async throws {
        let client = try self.client(try await SharedServers.memcached.url())
        let key = SharedServers.uniqueName("item")
        #expect(try await client.get(key) == nil)
        #expect(try await client.set(key, value: Array(0...255), life: .seconds(60), condition: .absent))
        #expect(try await !client.set(key, value: [], condition: .absent))
        let item = try #require(try await client.get(key))
        #expect(item.value == Array(0...255))
        #expect(try await client.set(key, value: [1], condition: .unchanged(item.cas)))
        #expect(try await !client.set(key, value: [2], condition: .unchanged(item.cas)))
        #expect(try await client.delete(key))
        #expect(try await !client.delete(key))
    }

    @Test func `many calls share the connections`() async throws {
        let client = try self.client(try await SharedServers.memcached.url())
        let start = SharedServers.uniqueName("many")
        try await withThrowingTaskGroup(of: Void.self) { group in
            for number in 0..<500 {
                group.addTask {
                    let value = Array(repeating: UInt8(number % 256), count: number * 31 % 30_000)
                    try await client.set("\(start)-\(number)", value: value)
                    #expect(try await client.get("\(start)-\(number)")?.value == value)
                }
            }
            try await group.waitForAll()
        }
    }

    @Test func `a value that is too large is an error that says so, and the old value is gone`() async throws {
        let client = try self.client(try await SharedServers.memcached.url())
        let key = SharedServers.uniqueName("large")
        try await client.set(key, value: [1])
        let error = await #expect(throws: MemcachedError.self) {
            try await client.set(key, value: Array(repeating: 0, count: 2 << 20))
        }
        #expect(error?.code == .valueTooLarge)
        #expect(try await client.get(key) == nil)
    }

    @Test func `a server can be reached by a Unix socket`() async throws {
        let url: @Sendable (TestServer) -> String = { "memcached+unix://\($0.directory)/socket?timeout=60s" }
        let answers: TestServer.Probe = { (try? await self.client(url($0)).set("probe", value: [0])) != nil }
        let server = try await TestServer(scheme: "memcached", isReady: answers) { _, directory in
            TestServer.memcachedProgram + ["-s", "\(directory)/socket"]
        }
        let client = try self.client(url(server))
        try await client.set("a", value: [1])
        #expect(try await client.get("a")?.value == [1])
    }

    @Test func `a server with users accepts only them`() async throws {
        let server = try await TestServer.memcached(users: ["cache:secret"])
        let address = "127.0.0.1:\(server.port)"
        let client = try self.client("memcached://cache:secret@\(address)?timeout=60s")
        try await client.set("a", value: [1])
        #expect(try await client.get("a")?.value == [1])
        for login in ["", "cache:wrong@", "other:secret@"] {
            let other = try self.client("memcached://\(login)\(address)?timeout=60s")
            let error = await #expect(throws: MemcachedError.self) { try await other.get("a") }
            #expect(error?.code == .refused, "\(error?.message ?? "")")
            #expect(error?.message.contains("password") == true)
        }
    }

    @Test func `a server without users does not keep a password`() async throws {
        let server = try await SharedServers.memcached
        let client = try self.client("memcached://user:secret@127.0.0.1:\(server.port)?timeout=60s")
        #expect(try await client.get("auth") == nil)
    }

    @Test func `calls fail while the server is away, and work again after a restart`() async throws {
        let server = try await TestServer.memcached()
        let client = try self.client(server.url())
        try await client.set("a", value: [1])
        server.kill()
        try await eventually("calls did not fail") {
            do {
                _ = try await client.get("a")
                return false
            } catch {
                let error = error as? MemcachedError
                return error?.code == .unavailable && error?.message.contains("\(server.port)") == true
            }
        }
        try await server.start()
        try await eventually("calls did not work again") { (try? await client.set("a", value: [2])) == true }
        #expect(try await client.get("a")?.value == [2])
    }

    @Test func `after an outage, the first call that works is followed only by calls that work`() async throws {
        let server = try await TestServer.memcached()
        let client = try self.client(server.url() + "&connections=8")
        server.kill()
        // Repeated failures give the connections long pauses, which end at different times.
        for _ in 0..<200 {
            for _ in 0..<8 { _ = try? await client.get("a") }
            try await Task.sleep(for: .milliseconds(5))
        }
        try await server.start()
        try await eventually("calls did not work again") { (try? await client.set("a", value: [1])) == true }
        for _ in 0..<16 { #expect(try await client.get("a")?.value == [1]) }
    }

    @Test func `a server that does not answer fails all calls after their timeout`() async throws {
        let server = try await TestServer.memcached()
        let client = try self.client("memcached://127.0.0.1:\(server.port)?timeout=200ms")
        try await eventually { (try? await client.set("a", value: [1])) == true }
        server.pause()
        await withTaskGroup(of: Void.self) { group in
            for _ in 0..<20 {
                group.addTask {
                    let error = await #expect(throws: MemcachedError.self) { try await client.get("a") }
                    #expect(error?.code == .unavailable)
                }
            }
        }
        server.resume()
        try await eventually("calls did not work again") { (try? await client.get("a"))?.value == [1] }
    }

    @Test func `a closure can add handlers to each connection`() async throws {
        let server = try await SharedServers.memcached
        let hosts = Hosts()
        var configuration = try MemcachedConfiguration(url: server.url())
        configuration.secure = { channel, host in
            hosts.add(host)
            try channel.pipeline.syncOperations.addHandler(Passage())
        }
        #expect(try await MemcachedClient(configuration).get(SharedServers.uniqueName()) == nil)
        #expect(hosts.all == ["127.0.0.1"])
    }
}

private final class Hosts: Sendable {
    private let names = Mutex<[String]>([])
    func add(_ name: String) { self.names.withLock { $0.append(name) } }
    var all: [String] { self.names.withLock { $0 } }
}

/// Passes everything on, as a handler for TLS would.
private final class Passage: ChannelInboundHandler {
    typealias InboundIn = ByteBuffer
}
