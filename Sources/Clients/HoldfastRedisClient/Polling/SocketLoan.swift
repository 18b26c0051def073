// SPDX-License-Identifier: Apache-2.0

import HoldfastCore
import NIOCore

/// The socket of a channel, while the event loop does not use it.
///
/// A loan handles only the usual case: commands that fit into the socket, and complete, valid replies. In any other
/// case it keeps the bytes, and ``giveBack()`` passes them to the channel as if there had been no loan.
struct SocketLoan: ~Copyable {
    /// The result of a read.
    enum Reading {
        /// More bytes are needed.
        case incomplete
        /// All expected replies, and nothing else.
        case complete([RedisReply])
        /// Something that the event loop has to handle.
        case unusual
    }

    /// The most bytes of replies that a caller parses; longer ones take more time than a change of thread.
    private static let capacity = 16 * 1024

    let socket: DuplicateSocket
    private let channel: any Channel
    private let reader: ReplyReader
    private var replies: [RedisReply] = []
    /// The bytes of ``replies``, and of the beginning of the next one.
    private var received = ByteBufferAllocator().buffer(capacity: Self.capacity)
    /// The bytes of commands that the socket did not accept.
    private var unsent: ByteBuffer?

    private init(socket: DuplicateSocket, channel: any Channel, reader: ReplyReader) {
        self.socket = socket
        self.channel = channel
        self.reader = reader
    }

    /// Stops the reads of a channel that expects no replies; must be called on its event loop.
    ///
    /// - Returns: The loan, or `nil` if the channel has no socket or the process has no free file descriptor.
    static func borrow(from channel: any Channel) -> SocketLoan? {
        // As a failable initializer, Swift 6.2.3 would destroy properties that were never set.
        guard let socket = DuplicateSocket(of: channel), let reader = try? ReplyReader(),
            (try? channel.syncOptions?.setOption(.autoRead, value: false)) != nil
        else { return nil }
        return SocketLoan(socket: socket, channel: channel, reader: reader)
    }

    /// Writes commands.
    ///
    /// - Returns: Whether the socket accepted all bytes. If not, the loan must be given back.
    mutating func send(_ commands: consuming ByteBuffer) -> Bool {
        self.socket.write(&commands)
        self.unsent = commands.readableBytes > 0 ? commands : nil
        return self.unsent == nil
    }

    /// Reads from the socket once.
    ///
    /// - Parameter count: The number of expected replies.
    /// - Returns: The state of the replies.
    mutating func receive(expecting count: Int) -> Reading {
        let start = self.received.writerIndex
        guard self.socket.read(into: &self.received, upTo: Self.capacity) else { return .unusual }
        let isValid = unsafe self.received.withUnsafeReadableBytes { [reader] bytes in
            (try? unsafe reader.read(UnsafeRawBufferPointer(rebasing: bytes[start...]), into: &self.replies)) != nil
        }
        guard isValid, self.replies.count <= count else { return .unusual }
        guard self.replies.count == count else { return .incomplete }
        // When the server closes the connection, the event loop reads the rest even during a loan. The bytes here may
        // then be only the end of a reply.
        guard self.socket.isQuiet else { return .unusual }
        defer { self.replies = [] }
        // Bytes that are given back are counted by the channel.
        NetworkMeter.redis.received(bytes: self.received.readableBytes)
        self.received.clear()
        return .complete(self.replies)
    }

    /// Lets the channel continue where the loan has stopped; must be called on its event loop.
    consuming func giveBack() {
        // Bytes that the server sent unasked must not be mistaken for the reply to a later command.
        _ = self.socket.read(into: &self.received, upTo: Self.capacity)
        try? self.channel.syncOptions?.setOption(.autoRead, value: true)
        if let unsent = self.unsent { self.channel.writeAndFlush(unsent, promise: nil) }
        if self.received.readableBytes > 0 { self.channel.pipeline.fireChannelRead(self.received) }
    }
}
