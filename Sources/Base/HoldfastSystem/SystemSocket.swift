// SPDX-License-Identifier: Apache-2.0

/// Calls on sockets.
///
/// Like those of the C library, they report the cause of a failure in `errno`.
package enum SystemSocket {
    /// The kinds of sockets.
    package enum Kind {
        /// A TCP socket for IPv4, whose calls block.
        case tcp
        /// A Unix datagram socket, whose calls do not block.
        case unixDatagram
    }

    /// A system call with a socket address and its length, which returns a negative number if it fails.
    package typealias AddressCall = (UnsafePointer<sockaddr>, socklen_t) -> Int32

    /// The flags for `send` and `sendto`, with which a closed peer does not raise SIGPIPE.
    package static let sendFlags = Int32(MSG_NOSIGNAL)

    /// Returns a new socket that is closed when the process starts another program, or -1.
    package static func make(_ kind: Kind) -> Int32 {
        let family = kind == .tcp ? AF_INET : AF_UNIX
        #if canImport(Darwin)
        let descriptor = socket(family, kind == .tcp ? SOCK_STREAM : SOCK_DGRAM, 0)
        guard descriptor >= 0 else { return -1 }
        _ = fcntl(descriptor, F_SETFD, FD_CLOEXEC)
        Self.set(SO_NOSIGPIPE, to: 1, on: descriptor)
        if kind == .unixDatagram {
            _ = fcntl(descriptor, F_SETFL, O_NONBLOCK)
            // The default of 4 KiB holds only two large datagrams.
            Self.set(SO_RCVBUF, to: 128 << 10, on: descriptor)
        }
        return descriptor
        #elseif canImport(Glibc)
        let type = kind == .tcp ? SOCK_STREAM.rawValue : SOCK_DGRAM.rawValue | SOCK_NONBLOCK.rawValue
        return socket(family, Int32(type | SOCK_CLOEXEC.rawValue), 0)
        #else
        return socket(family, (kind == .tcp ? SOCK_STREAM : SOCK_DGRAM | SOCK_NONBLOCK) | SOCK_CLOEXEC, 0)
        #endif
    }

    /// Sets an option, and returns whether that succeeded.
    @discardableResult
    package static func set(_ option: Int32, level: Int32 = SOL_SOCKET, to value: Int32, on descriptor: Int32) -> Bool {
        var value = value
        return setsockopt(descriptor, level, option, &value, socklen_t(MemoryLayout<Int32>.size)) == 0
    }

    /// Sends all bytes on a connection, and returns whether that succeeded.
    package static func sendAll(_ bytes: [UInt8], on descriptor: Int32) -> Bool {
        var unsent = bytes[...]
        while !unsent.isEmpty {
            let count = unsent.withUnsafeBytes { send(descriptor, $0.baseAddress, $0.count, Self.sendFlags) }
            guard count > 0 else { return false }
            unsent = unsent.dropFirst(count)
        }
        return true
    }

    /// Sends bytes on a new TCP connection, and blocks until the first bytes of the reply; empty if there is none.
    package static func firstReply(to bytes: [UInt8], host: String, port: String, timeoutInSeconds: Int) -> [UInt8] {
        var hints = addrinfo()
        hints.ai_protocol = Int32(IPPROTO_TCP)
        var addresses: UnsafeMutablePointer<addrinfo>?
        guard getaddrinfo(host, port, &hints, &addresses) == 0, let first = addresses else { return [] }
        defer { freeaddrinfo(first) }
        for address in sequence(first: first.pointee, next: { $0.ai_next?.pointee }) {
            let descriptor = socket(address.ai_family, address.ai_socktype, address.ai_protocol)
            guard descriptor >= 0 else { continue }
            defer { close(descriptor) }
            _ = fcntl(descriptor, F_SETFD, FD_CLOEXEC)
            var timeout = timeval(tv_sec: timeoutInSeconds, tv_usec: 0)
            for option in [SO_SNDTIMEO, SO_RCVTIMEO] {
                setsockopt(descriptor, SOL_SOCKET, option, &timeout, socklen_t(MemoryLayout<timeval>.size))
            }
            guard connect(descriptor, address.ai_addr, address.ai_addrlen) == 0, Self.sendAll(bytes, on: descriptor)
            else { continue }
            var reply = [UInt8](repeating: 0, count: 16)
            let count = reply.withUnsafeMutableBytes { recv(descriptor, $0.baseAddress, $0.count, 0) }
            return Array(reply.prefix(max(0, count)))
        }
        return []
    }

    /// Returns the TCP addresses of a host in the families that this machine has, each as `address:port`; this blocks.
    package static func addresses(ofHost host: String, port: String) -> [String] {
        var hints = addrinfo()
        hints.ai_flags = AI_ADDRCONFIG
        hints.ai_protocol = Int32(IPPROTO_TCP)
        var addresses: UnsafeMutablePointer<addrinfo>?
        guard getaddrinfo(host, port, &hints, &addresses) == 0, let first = addresses else { return [] }
        defer { freeaddrinfo(first) }
        return sequence(first: first.pointee, next: { $0.ai_next?.pointee }).compactMap(Self.numericText)
    }

    private static func numericText(of address: addrinfo) -> String? {
        let size = 128
        var host = [CChar](repeating: 0, count: size)
        var port = host
        let flags = NI_NUMERICHOST | NI_NUMERICSERV
        guard
            getnameinfo(address.ai_addr, address.ai_addrlen, &host, socklen_t(size), &port, socklen_t(size), flags) == 0
        else { return nil }
        return [host, port].map { String(validating: $0.prefix { $0 != 0 }, as: UTF8.self) ?? "" }.joined(
            separator: ":"
        )
    }

    /// Makes a call with the address of a port on 127.0.0.1.
    package static func withAddress(ofLoopbackPort port: UInt16, call: AddressCall) -> Int32 {
        var address = sockaddr_in()
        address.sin_family = sa_family_t(AF_INET)
        address.sin_port = port.bigEndian
        address.sin_addr.s_addr = UInt32(0x7F00_0001).bigEndian
        return Self.with(address, call: call)
    }

    /// The maximum length of the path of a Unix socket in bytes: 107 on Linux, 103 on macOS.
    static let maximumPathLength = MemoryLayout.size(ofValue: sockaddr_un().sun_path) - 1

    /// Makes a call with the address of a Unix socket; returns -1 if the path is too long.
    static func withAddress(ofPath path: String, call: AddressCall) -> Int32 {
        guard path.utf8.count <= Self.maximumPathLength else {
            errno = ENAMETOOLONG
            return -1
        }
        var address = sockaddr_un()
        address.sun_family = sa_family_t(AF_UNIX)
        withUnsafeMutableBytes(of: &address.sun_path) { $0.copyBytes(from: path.utf8) }
        return Self.with(address, call: call)
    }

    private static func with<Address>(_ address: Address, call: AddressCall) -> Int32 {
        withUnsafePointer(to: address) { pointer in
            pointer.withMemoryRebound(to: sockaddr.self, capacity: 1) {
                call($0, socklen_t(MemoryLayout<Address>.size))
            }
        }
    }
}
