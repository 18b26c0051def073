// SPDX-License-Identifier: Apache-2.0

import HoldfastConnection
import HoldfastTestSupport
import HoldfastTesting
import NIOCore
import Synchronization
import Testing

@Suite("The shell of connections", .timeLimit(.minutes(15)))
struct ConnectionTests {
    private final class Log: Sendable {
        let events = Mutex<[String]>([])
    }

    private struct NoCertificate: Error {}

    /// Opens a connection, and returns its events as words when it has failed.
    private func events(
        port: UInt16,
        timeout: Duration = .seconds(60),
        onConnected: @escaping @Sendable (Connection) -> Void = { _ in }
    ) async -> [String] {
        let servers: [ConnectionOptions.Address] = [.host("127.0.0.1", port: Int(port))]
        let options = ConnectionOptions(servers: servers, timeout: timeout) { _, _ in throw NoCertificate() }
        let (connection, log) = (Connection(options), Log())
        await withCheckedContinuation { (end: CheckedContinuation<Void, Never>) in
            connection.loop.execute {
                connection.open { event in
                    switch event {
                    case .connected: onConnected(connection)
                    case .received(let bytes): log.events.withLock { $0.append(String(buffer: bytes)) }
                    case .time:
                        log.events.withLock { $0.append("time") }
                        connection.writeAndFlush(ByteBuffer(string: "mn\r\nquit\r\n"))
                    case .failed(let failure):
                        log.events.withLock { $0.append(failure.reason()) }
                        end.resume()
                    }
                }
            }
        }
        #expect(connection.isClosed)
        return log.events.withLock { $0 }
    }

    @Test func `the earliest deadline wakes the owner, and the end comes after the last bytes`() async throws {
        let events = await self.events(port: try await SharedServers.memcached.port) { connection in
            connection.didLogIn()
            for delay in [.hours(1), .milliseconds(1), .hours(2)] as [TimeAmount] {
                connection.wake(at: .now() + delay)
            }
        }
        #expect(events == ["time", "MN\r\n", "it closed the connection"])
    }

    @Test func `a port without a server is reported in plain words`() async throws {
        let port = try ReservedPort()
        #expect(await self.events(port: port.number) == ["connection refused"])
        withExtendedLifetime(port) {}
    }

    @Test func `a login that does not end has a limit`() async throws {
        let events = await self.events(port: try await SharedServers.memcached.port, timeout: .milliseconds(20))
        #expect(events.count == 1 && events[0].hasPrefix("it did not answer within 20"))
    }

    @Test func `handlers for TLS that cannot be added end the connection`() async throws {
        let events = await self.events(port: try await SharedServers.memcached.port) { $0.startTLS() }
        #expect(events == ["NoCertificate()"])
    }
}
