// SPDX-License-Identifier: Apache-2.0

import HoldfastCache
import HoldfastContracts
import HoldfastNATS
import HoldfastTestSupport
import Testing

@Suite("The only listed server of a NATS cluster dies", .timeLimit(.minutes(15)))
struct AnnouncedServersTests {
    @Test func `a bus moves to a server that joined after it had connected, unless that is turned off`() async throws {
        let routes = try (0..<2).map { _ in try SparePort.address() }
        let listed = try await TestServer.nats(0, of: routes)
        let bus = try NATSCacheBus(url: listed.url())
        let deaf = try NATSCacheBus(url: listed.url(timeout: "2s") + "&discover=off")
        let running = [bus, deaf].map { bus in Task { try await bus.run() } }
        defer { for task in running { task.cancel() } }
        let (log, deafLog) = (BusLog(bus), BusLog(deaf))
        for log in [log, deafLog] { try await eventually { log.events.contains(.listening) } }
        let other = try await TestServer.nats(1, of: routes)
        defer { other.kill() }
        try await eventually { try listed.announcedServers() == 2 }
        // The confirmation follows the announcement.
        try await bus.publish([1])
        listed.kill()
        try await eventually { log.events.contains(.interrupted) && log.events.last == .listening }
        try await bus.publish([2])
        try await log.wait("the message") { $0.last == .message([2]) }
        await #expect(throws: CacheError.self) { try await deaf.publish([3]) }
    }

    @Test func `a tier goes on with its values and removals`() async throws {
        let routes = try (0..<3).map { _ in try SparePort.address() }
        var servers: [TestServer] = []
        for number in 0..<3 { servers.append(try await TestServer.nats(number, of: routes, arguments: ["-js"])) }
        defer { for server in servers { server.kill() } }
        try await eventually { try servers[0].announcedServers() == 3 }
        let tier = try NATSCacheTier(url: servers[0].url(timeout: "3s") + "&replicas=3&size=1MB")
        let writes = ["kept", "removed"].map { TierWrite(key: $0, payload: [1], timeToLive: .seconds(3600)) }
        try await eventually { (try? await tier.write(writes, in: "n")) != nil }
        try await eventually { (try? await tier.remove(["removed"], in: "n", keepFor: .seconds(3600))) != nil }
        servers[0].kill()
        try await eventually {
            guard let reading = try? await tier.read(["kept", "removed"], in: "n") else { return false }
            #expect(reading.entries.map(\.payload) == [[1], nil])
            return true
        }
    }
}
