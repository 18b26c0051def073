// SPDX-License-Identifier: Apache-2.0

import Dispatch
import HoldfastSystem
import Synchronization

/// A socket that carries numbers between processes of one machine.
///
/// Its name is in Linux's abstract namespace, so it leaves no file. No call blocks.
package final class MessageSocket: Sendable {
    private let descriptor: Int32
    /// Calls a handler while the socket is readable; `nil` after ``close()``.
    private let source: Mutex<(any DispatchSourceRead)?>

    private static let queue = DispatchQueue(label: "holdfast.messages")

    private init(_ descriptor: Int32, onReadable: @escaping @Sendable (MessageSocket) -> Void) {
        self.descriptor = descriptor
        self.source = Mutex(DispatchSource.makeReadSource(fileDescriptor: descriptor, queue: Self.queue))
        self.source.withLock { source in
            source?.setEventHandler { onReadable(self) }
            source?.setCancelHandler { HoldfastSystem.close(descriptor) }
            source?.resume()
        }
    }

    /// Accepts connections whose peers only receive.
    ///
    /// - Parameters:
    ///   - name: The name of the socket.
    ///   - onAccept: Called with each new connection.
    ///   - onEnd: Called with a connection that its peer has closed.
    /// - Returns: The listening socket, or `nil` if it cannot be created.
    package static func listen(
        on name: String,
        onAccept: @escaping @Sendable (MessageSocket) -> Void,
        onEnd: @escaping @Sendable (MessageSocket) -> Void
    ) -> MessageSocket? {
        guard
            let descriptor = Self.open(
                name,
                with: { bind($0, $1, $2) == 0 && HoldfastSystem.listen($0, SOMAXCONN) == 0 }
            )
        else { return nil }
        return MessageSocket(descriptor) { _ in
            let accepted = accept(descriptor, nil, nil)
            guard accepted >= 0 else { return }
            _ = fcntl(accepted, F_SETFD, FD_CLOEXEC)
            onAccept(
                MessageSocket(accepted) { connection in
                    connection.close()
                    onEnd(connection)
                }
            )
        }
    }

    /// Connects to a listening socket.
    ///
    /// - Returns: The connection and the numbers that arrive until its peer closes it or dies; `nil` if nobody listens.
    package static func connect(to name: String) -> (socket: MessageSocket, numbers: AsyncStream<Int64>)? {
        guard let descriptor = Self.open(name, with: { HoldfastSystem.connect($0, $1, $2) == 0 }) else { return nil }
        let (numbers, continuation) = AsyncStream.makeStream(of: Int64.self)
        let socket = MessageSocket(descriptor) { socket in
            var number: Int64 = 0
            let count = recv(descriptor, &number, MemoryLayout<Int64>.size, 0)
            if count == MemoryLayout<Int64>.size {
                continuation.yield(number)
            } else if count >= 0 || errno != EAGAIN && errno != EINTR {
                continuation.finish()
                socket.close()
            }
        }
        return (socket, numbers)
    }

    /// Sends a number, unless the peer has not read many earlier ones.
    package func send(_ number: Int64) {
        self.source.withLock { source in
            guard source != nil else { return }
            var number = number
            _ = HoldfastSystem.send(
                self.descriptor,
                &number,
                MemoryLayout<Int64>.size,
                Int32(MSG_DONTWAIT | MSG_NOSIGNAL)
            )
        }
    }

    /// Kills the process at the other end of a connection.
    package func killPeer() {
        self.source.withLock { source in
            // The process id is the first member of `struct ucred`.
            var peer: pid_t = 0
            var length = socklen_t(MemoryLayout<pid_t>.size)
            guard source != nil, getsockopt(self.descriptor, SOL_SOCKET, SO_PEERCRED, &peer, &length) == 0 else {
                return
            }
            if peer > 0 { kill(peer, SIGKILL) }
        }
    }

    /// Closes the socket; it exists until then.
    package func close() { self.source.withLock { $0.take()?.cancel() } }

    private static func open(_ name: String, with call: (Int32, UnsafePointer<sockaddr>, socklen_t) -> Bool) -> Int32? {
        let descriptor = socket(
            AF_UNIX,
            Int32(SOCK_SEQPACKET.rawValue | SOCK_CLOEXEC.rawValue | SOCK_NONBLOCK.rawValue),
            0
        )
        guard descriptor >= 0 else { return nil }
        var address = sockaddr_un()
        address.sun_family = sa_family_t(AF_UNIX)
        let path = ([0] + Array(name.utf8)).prefix(MemoryLayout.size(ofValue: address.sun_path))
        withUnsafeMutableBytes(of: &address.sun_path) { $0.copyBytes(from: path) }
        let length = socklen_t(MemoryLayout<sa_family_t>.size + path.count)
        let isOpen = withUnsafePointer(to: address) { pointer in
            pointer.withMemoryRebound(to: sockaddr.self, capacity: 1) { call(descriptor, $0, length) }
        }
        if !isOpen { HoldfastSystem.close(descriptor) }
        return isOpen ? descriptor : nil
    }
}
