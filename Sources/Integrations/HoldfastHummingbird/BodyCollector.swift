// SPDX-License-Identifier: Apache-2.0

#if Hummingbird
import HTTPTypes
import Hummingbird
import NIOCore
import Synchronization

/// A writer that collects the body of a response in memory.
final class BodyCollector: ResponseBodyWriter, Sendable {
    private struct State {
        var body = ByteBuffer()
        var trailers: HTTPFields?
    }

    private let state = Mutex(State())

    /// Reads the whole body of a response, and replaces it with the collected body.
    ///
    /// - Parameters:
    ///   - response: The response.
    ///   - limit: The maximum number of bytes to collect.
    /// - Returns: The body, or `nil` if it exceeds the limit or has no known length. The body is not read then.
    /// - Throws: The error of the body.
    static func collect(_ response: inout Response, upTo limit: Int) async throws -> ByteBuffer? {
        guard let length = response.body.contentLength, length <= limit else { return nil }
        let collector = BodyCollector()
        try await response.body.write(collector)
        response.body = ResponseBody(kept: collector.body, trailers: collector.trailers)
        return collector.body
    }

    /// The part of the body that was written so far.
    var body: ByteBuffer { self.state.withLock { $0.body } }
    /// The trailers, or `nil` if there are none.
    var trailers: HTTPFields? { self.state.withLock { $0.trailers } }

    func write(_ buffer: ByteBuffer) async throws {
        self.state.withLock { state in
            guard state.body.readableBytes > 0 else {
                state.body = buffer
                return
            }
            state.body.writeImmutableBuffer(buffer)
        }
    }

    func finish(_ trailingHeaders: HTTPFields?) async throws {
        self.state.withLock { $0.trailers = trailingHeaders }
    }
}

extension ResponseBody {
    /// Creates a body from a buffer in memory.
    init(kept buffer: ByteBuffer, trailers: HTTPFields? = nil) {
        if let trailers {
            self.init(contentLength: buffer.readableBytes) { writer in
                try await writer.write(buffer)
                try await writer.finish(trailers)
            }
        } else if buffer.readableBytes == 0 {
            self.init()
        } else {
            self.init(byteBuffer: buffer)
        }
    }
}
#endif
