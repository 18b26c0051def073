// SPDX-License-Identifier: Apache-2.0

#if Hummingbird
import HoldfastSystem
import NIOCore
import ServiceLifecycle

/// The sockets on which this process listens, and the connections that it has accepted on them.
///
/// Hummingbird's `BasicRequestContext` does not say on which connection a request has arrived. While the request can be
/// answered, however, its connection is one of these. So if all peers are on this machine, the request's peer is too.
struct ProcessSockets {
    /// `getsockname` or `getpeername`.
    private typealias NameCall = (Int32, UnsafeMutablePointer<sockaddr>, UnsafeMutablePointer<socklen_t>) -> Int32

    /// The addresses on which the process listens; `nil` for one that is neither an IP address nor a path.
    let listeners: [SocketAddress?]
    /// The peers of the accepted connections, in the same form.
    let peers: [SocketAddress?]

    /// Reads the sockets; `nil` if the connection of a request may be missing from them.
    init?() {
        #if os(Linux)
        let descriptors = DirectoryListing.names(in: "/proc/self/fd").compactMap { Int32($0) }
        #else
        let descriptors = DirectoryListing.names(in: "/dev/fd").compactMap { Int32($0) }
        #endif
        var listeners: [SocketAddress?] = []
        var connections: [(own: SocketAddress?, peer: SocketAddress?)] = []
        for descriptor in descriptors {
            guard let own = Self.name(of: descriptor, call: { getsockname($0, $1, $2) }) else { continue }
            if let peer = Self.name(of: descriptor, call: { getpeername($0, $1, $2) }) {
                connections.append((Self.address(own), Self.address(peer)))
            } else if Self.mayListen(descriptor) {
                listeners.append(Self.address(own))
            }
        }
        // A server that ends closes its listener first, and its connections then look like those of a client.
        guard !descriptors.isEmpty, !Task.isShuttingDownGracefully, !Task.isCancelled else { return nil }
        #if canImport(Darwin)
        // A server on Network.framework has no descriptors.
        guard !listeners.isEmpty else { return nil }
        #endif
        let endpoints = Set(listeners.map(Self.endpoint))
        self.listeners = listeners
        self.peers = connections.filter { endpoints.contains(Self.endpoint(of: $0.own)) }.map(\.peer)
    }

    /// The port or the path, which a listener shares with its connections.
    private static func endpoint(of address: SocketAddress?) -> String? {
        address?.port.map { ":\($0)" } ?? address?.pathname
    }

    /// Whether a socket without a peer listens, or the system does not say.
    private static func mayListen(_ descriptor: Int32) -> Bool {
        var isListening: Int32 = 0
        var length = socklen_t(MemoryLayout<Int32>.size)
        return getsockopt(descriptor, SOL_SOCKET, SO_ACCEPTCONN, &isListening, &length) != 0 || isListening != 0
    }

    private static func name(of descriptor: Int32, call: NameCall) -> sockaddr_storage? {
        var name = sockaddr_storage()
        var length = socklen_t(MemoryLayout<sockaddr_storage>.size)
        let result = withUnsafeMutablePointer(to: &name) { pointer in
            pointer.withMemoryRebound(to: sockaddr.self, capacity: 1) { call(descriptor, $0, &length) }
        }
        return result == 0 ? name : nil
    }

    private static func address(_ name: sockaddr_storage) -> SocketAddress? {
        withUnsafeBytes(of: name) { bytes -> SocketAddress? in
            switch Int32(name.ss_family) {
            case AF_INET: SocketAddress(bytes.loadUnaligned(as: sockaddr_in.self))
            case AF_INET6: SocketAddress(bytes.loadUnaligned(as: sockaddr_in6.self))
            case AF_UNIX: SocketAddress(bytes.loadUnaligned(as: sockaddr_un.self))
            default: nil
            }
        }
    }
}
#endif
