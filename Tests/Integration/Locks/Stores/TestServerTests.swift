// SPDX-License-Identifier: Apache-2.0

import HoldfastCore
import HoldfastSystem
import HoldfastTestSupport
import HoldfastTesting
import Testing

@Suite("Servers of tests", .timeLimit(.minutes(15)))
struct TestServerTests {
    @Test
    func `a reserved port is not given out again`() throws {
        // Of so many ports that are merely free, some would be equal.
        let reserved = try (0..<100).map { _ in try ReservedPort() }
        let numbers = Set(reserved.map(\.number))
        #expect(numbers.count == reserved.count)
        #expect(try (0..<5000).allSatisfy { _ in !numbers.contains(try ReservedPort().number) })
        withExtendedLifetime(reserved) {}
    }

    @Test
    func `a server keeps its port while it is down`() async throws {
        let server = try await RedisServer()
        server.kill()
        #expect(throws: LockError.self) { try server.execute("PING") }
        #expect(try (0..<30_000).allSatisfy { _ in try RedisServer.freePort() != server.port })
        try await server.start()
        #expect(try server.execute("PING") == "PONG")
    }

    @Test
    func `a paused server has stopped when the call returns`() async throws {
        let server = try await RedisServer()
        let pid = try #require(server.pid)
        for _ in 0..<200 {
            server.pause()
            #expect(SmallFile.text("/proc/\(pid)/stat")?.contains(") T ") == true)
            // There is nothing more to wait for.
            server.pause()
            server.resume()
        }
        #expect(try server.execute("PING") == "PONG")
    }

    @Test
    func `a server that does not start is reported with its exit code and its output`() async {
        let failure = await #expect(throws: LockError.self) {
            try await TestServer(scheme: "none") { _, _ in ["/bin/sh", "-c", "echo no room >&2; exit 3"] }
        }
        #expect(failure?.message.hasSuffix("it ended with exit code 3; its output ends with: no room") == true)
        let refusal = await #expect(throws: LockError.self) { try await RedisServer(arguments: ["--mistyped", "1"]) }
        #expect(refusal?.message.contains("mistyped") == true)
    }

    @Test
    func `a server that ends by itself is reported with the signal`() async throws {
        let command = ["/bin/sh", "-c", "kill -KILL $$"]
        let server = try await TestServer(scheme: "none", isReady: { _ in true }, command: { _, _ in command })
        try await eventually { (try? server.running()) == nil }
        let failure = #expect(throws: LockError.self) { try server.running() }
        #expect(failure?.message.hasSuffix("is gone: it ended by signal \(SIGKILL)") == true)
    }
}
