// SPDX-License-Identifier: Apache-2.0

#if HTTPClient
import AsyncHTTPClient
import NIOCore
import Synchronization

/// A response body that passes each chunk to the caller as it arrives, and gives a load a copy of the whole.
final class RecordedBody: AsyncSequence, Sendable {
    /// An iterator that ends the load when the body ends, fails or becomes too large, or when it is released.
    final class AsyncIterator: AsyncIteratorProtocol {
        private var chunks: HTTPClientResponse.Body.AsyncIterator
        private let load: ClientLoad
        private let limit: Int
        /// The bytes so far; `nil` when they are not needed any more.
        private var copy: ByteBuffer? = ByteBuffer()

        fileprivate init(of body: RecordedBody) {
            (self.chunks, self.load, self.limit) = (body.body.makeAsyncIterator(), body.load, body.limit)
        }

        deinit { self.load.report(.incomplete) }

        @concurrent
        func next() async throws -> ByteBuffer? {
            let chunk: ByteBuffer?
            do {
                chunk = try await self.chunks.next()
            } catch {
                await self.end(with: .incomplete)
                throw error
            }
            guard let chunk else {
                // A stream can end early, and without an error, when its reader is cancelled.
                if let copy = self.copy { await self.end(with: Task.isCancelled ? .incomplete : .body(copy)) }
                return nil
            }
            self.copy?.writeImmutableBuffer(chunk)
            if let count = self.copy?.readableBytes, count > self.limit { await self.end(with: .excess) }
            return chunk
        }

        private func end(with report: ClientLoad.Report) async {
            self.copy = nil
            self.load.report(report)
            await self.load.awaitEnd()
        }
    }

    private let body: HTTPClientResponse.Body
    private let load: ClientLoad
    private let limit: Int
    private let isRead = Atomic(false)

    /// Creates a body.
    ///
    /// - Parameters:
    ///   - body: The body from the server.
    ///   - load: The load that stores the body.
    ///   - limit: The maximum number of bytes that are stored.
    init(_ body: HTTPClientResponse.Body, for load: ClientLoad, limit: Int) {
        (self.body, self.load, self.limit) = (body, load, limit)
    }

    deinit {
        if !self.isRead.load(ordering: .relaxed) { self.load.report(.unread(self.body)) }
    }

    func makeAsyncIterator() -> AsyncIterator {
        self.isRead.store(true, ordering: .relaxed)
        return AsyncIterator(of: self)
    }
}
#endif
