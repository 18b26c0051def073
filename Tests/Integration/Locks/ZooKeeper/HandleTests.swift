// SPDX-License-Identifier: Apache-2.0

import HoldfastSystem
import Testing

@testable import HoldfastTestSupport
@testable import HoldfastTesting
@testable import HoldfastZooKeeper

/// `CZooKeeper/shim.h` reads a private field of the library. This suite needs no ZooKeeper, so it runs on each platform.
@Suite("The socket of a ZooKeeper handle", .timeLimit(.minutes(15)))
struct HandleTests {
    @Test func `leaving a server ends the connection that the library has opened`() async throws {
        let (listener, port) = try LoopbackSocket.listen()
        defer { close(listener) }
        let handle = Handle(usesCreatorACL: false) { _ in }
        defer { handle.close() }
        // With a session of an hour, the library does not give up the silent server by itself.
        try #require(handle.open(hosts: "127.0.0.1:\(port)", timeout: 3_600_000, scheme: "", credentials: nil) == nil)
        try await eventually("the library has not connected") { Self.isReadable(listener) }
        let server = accept(listener, nil, nil)
        defer { close(server) }
        var bytes = [UInt8](repeating: 0, count: 1024)
        try await eventually("the library has not asked for a session") { Self.isReadable(server) }
        #expect(read(server, &bytes, bytes.count) > 0)

        handle.leaveServer()
        try await eventually("the connection is still open") {
            Self.isReadable(server) && read(server, &bytes, bytes.count) <= 0
        }
    }

    private static func isReadable(_ descriptor: Int32) -> Bool {
        var request = pollfd(fd: descriptor, events: Int16(POLLIN), revents: 0)
        return poll(&request, 1, 0) > 0
    }
}
