// SPDX-License-Identifier: Apache-2.0

import HoldfastCore
import HoldfastSystem

/// A blocking connection to a local server, for commands that bypass the store under test.
package struct LoopbackSocket {
    private let descriptor: Int32
    private var buffer: [UInt8] = []

    package init(port: UInt16, patience: Duration) throws {
        self.descriptor = try Self.connection(to: port)
        var limit = timeval(tv_sec: Int(patience.components.seconds), tv_usec: 0)
        setsockopt(self.descriptor, SOL_SOCKET, SO_RCVTIMEO, &limit, socklen_t(MemoryLayout<timeval>.size))
    }

    /// Returns a connected socket.
    package static func connection(to port: UInt16) throws -> Int32 {
        let descriptor = SystemSocket.make(.tcp)
        guard descriptor >= 0 else { throw LockError(.storeUnavailable, "no socket: error \(errno)") }
        guard SystemSocket.withAddress(ofLoopbackPort: port, call: { connect(descriptor, $0, $1) }) == 0 else {
            HoldfastSystem.close(descriptor)
            throw LockError(.storeUnavailable, "no server listens on port \(port)")
        }
        return descriptor
    }

    /// Returns a socket that listens on a free port.
    static func listen() throws -> (descriptor: Int32, port: UInt16) {
        let bound = try Self.bind(sharingPort: false)
        guard HoldfastSystem.listen(bound.descriptor, 64) == 0 else {
            defer { HoldfastSystem.close(bound.descriptor) }
            throw LockError(.storeUnavailable, "no socket to listen on: error \(errno)")
        }
        return bound
    }

    /// Returns a socket that is bound to a free port; with `sharingPort`, another socket can listen on that port.
    static func bind(sharingPort: Bool) throws -> (descriptor: Int32, port: UInt16) {
        let descriptor = SystemSocket.make(.tcp)
        guard descriptor >= 0 else { throw LockError(.storeUnavailable, "no socket: error \(errno)") }
        guard SystemSocket.set(SO_REUSEADDR, to: sharingPort ? 1 : 0, on: descriptor),
            SystemSocket.withAddress(ofLoopbackPort: 0, call: { HoldfastSystem.bind(descriptor, $0, $1) }) == 0,
            let port = Self.port(of: descriptor)
        else {
            defer { HoldfastSystem.close(descriptor) }
            throw LockError(.storeUnavailable, "no free port: error \(errno)")
        }
        return (descriptor, port)
    }

    private static func port(of descriptor: Int32) -> UInt16? {
        var address = sockaddr_in()
        var length = socklen_t(MemoryLayout<sockaddr_in>.size)
        let result = withUnsafeMutablePointer(to: &address) { pointer in
            pointer.withMemoryRebound(to: sockaddr.self, capacity: 1) { getsockname(descriptor, $0, &length) }
        }
        return result == 0 ? UInt16(bigEndian: address.sin_port) : nil
    }

    package func close() { HoldfastSystem.close(self.descriptor) }

    package func write(_ bytes: [UInt8]) throws {
        guard SystemSocket.sendAll(bytes, on: self.descriptor) else {
            throw LockError(.storeUnavailable, "the server closed the connection")
        }
    }

    package mutating func line() throws -> String {
        while true {
            if let end = self.buffer.firstIndex(of: UInt8(ascii: "\n")) {
                let line = String(decoding: self.buffer[..<end].dropLast(), as: UTF8.self)
                self.buffer.removeFirst(end + 1)
                return line
            }
            try self.fill()
        }
    }

    mutating func bytes(_ count: Int) throws -> [UInt8] {
        while self.buffer.count < count { try self.fill() }
        defer { self.buffer.removeFirst(count) }
        return Array(self.buffer[..<count])
    }

    /// Reads all data until the server closes the connection.
    mutating func rest() throws -> [UInt8] {
        while try self.receive() {}
        return self.buffer
    }

    private mutating func fill() throws {
        guard try self.receive() else { throw LockError(.storeUnavailable, "the server closed the connection") }
    }

    /// Reads the available data.
    ///
    /// - Returns: Whether the connection is still open.
    private mutating func receive() throws -> Bool {
        var chunk = [UInt8](repeating: 0, count: 4096)
        let count = recv(self.descriptor, &chunk, chunk.count, 0)
        guard count >= 0 else { throw LockError(.storeUnavailable, "the server did not answer") }
        self.buffer.append(contentsOf: chunk[..<count])
        return count > 0
    }
}
