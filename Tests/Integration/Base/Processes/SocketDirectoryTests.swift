// SPDX-License-Identifier: Apache-2.0

import HoldfastSystem
import HoldfastTestSupport
import HoldfastTesting
import Testing

/// The addresses of Unix sockets without `/proc`.
@Suite final class SocketDirectoryTests {
    private let base: String
    private let socket = SystemSocket.make(.unixDatagram)

    init() throws { self.base = try TemporaryDirectory.make(prefix: "holdfast-sockets-", in: "/tmp") }

    deinit {
        close(self.socket)
        TemporaryDirectory.remove(self.base)
    }

    /// Opens a new directory in which the path of the socket `s` has a length.
    private func directory(forLength length: Int) throws -> (SocketDirectory, path: String) {
        let path = "\(self.base)/\(String(repeating: "d", count: length - self.base.utf8.count - 3))"
        mkdir(path, 0o700)
        return (try #require(SocketDirectory(path, usesProc: false)), path)
    }

    @Test(arguments: [60, 103, 104, 107, 108, 250])
    func `a socket is created in the directory, and no link is left`(length: Int) throws {
        let (directory, path) = try self.directory(forLength: length)
        #expect(directory.withAddress(of: "s") { bind(self.socket, $0, $1) } == 0)
        #expect(directory.names == ["s"])
        let result = directory.withAddress(of: "missing") { connect(self.socket, $0, $1) }
        let reason = errno
        #expect(result == -1 && reason == ENOENT)
        #expect(!DirectoryListing.names(in: "/tmp").contains { SmallFile.link("/tmp/\($0)") == path })
    }

    @Test(arguments: [60, 250])
    func `another directory at the same path is not used`(length: Int) throws {
        let (directory, path) = try self.directory(forLength: length)
        #expect(rename(path, self.base + "/old") == 0 && mkdir(path, 0o700) == 0)
        #expect(directory.withAddress(of: "s") { bind(self.socket, $0, $1) } == -1)
        #expect(DirectoryListing.names(in: path).isEmpty)
    }

    @Test func `a datagram socket neither blocks nor outlives exec`() {
        #expect(fcntl(self.socket, F_GETFL) & O_NONBLOCK != 0)
        #expect(fcntl(self.socket, F_GETFD) & FD_CLOEXEC != 0)
    }
}
