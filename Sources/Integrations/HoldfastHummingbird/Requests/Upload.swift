// SPDX-License-Identifier: Apache-2.0

#if Hummingbird
import Hummingbird
import NIOCore

/// The body of a request that takes a lock, whose client must not decide for how long the lock is held.
///
/// The type is `@unchecked Sendable`, because a body has one reader, which awaits each read.
final class Upload: AsyncSequence, AsyncIteratorProtocol, @unchecked Sendable {
    /// Whether an outer middleware has done the work of ``awaitBody(of:upTo:stallingAtMost:)`` for the current request.
    @TaskLocal static var isAwaited = false

    private var beginning: ByteBuffer?
    private var rest: RequestBody.AsyncIterator
    private let longestStall: Duration

    private init(beginning: ByteBuffer, rest: RequestBody.AsyncIterator, longestStall: Duration) {
        self.beginning = beginning
        self.rest = rest
        self.longestStall = longestStall
    }

    /// Reads the body of a request into memory; of a larger one, the beginning.
    ///
    /// - Parameters:
    ///   - request: The request.
    ///   - limit: The number of bytes to read.
    ///   - longestStall: How long each read of the rest waits for the client, before it throws status 408.
    /// - Returns: The request, whose handler can read the whole body.
    /// - Throws: The error of the upload.
    static func awaitBody(of request: Request, upTo limit: Int, stallingAtMost longestStall: Duration) async throws
        -> Request
    {
        guard !Self.isAwaited else { return request }
        var request = request
        var beginning = ByteBuffer()
        var rest = request.body.makeAsyncIterator()
        while let chunk = try await rest.next() {
            beginning.writeImmutableBuffer(chunk)
            guard beginning.readableBytes > limit else { continue }
            request.body = RequestBody(
                asyncSequence: Upload(beginning: beginning, rest: rest, longestStall: longestStall)
            )
            return request
        }
        request.body = RequestBody(buffer: beginning)
        return request
    }

    func makeAsyncIterator() -> Upload { self }

    @concurrent
    func next() async throws -> ByteBuffer? {
        if let beginning = self.beginning.take() { return beginning }
        return try await withThrowingTaskGroup(of: ByteBuffer?.self) { group in
            defer { group.cancelAll() }
            group.addTask { try await self.rest.next() }
            group.addTask {
                try await Task.sleep(for: self.longestStall)
                throw HTTPError(.requestTimeout, message: "the upload has stalled")
            }
            return try await group.next() ?? nil
        }
    }
}
#endif
