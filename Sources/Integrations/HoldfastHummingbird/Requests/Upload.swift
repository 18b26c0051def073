// SPDX-License-Identifier: Apache-2.0

#if Hummingbird
import HoldfastWeb
import Hummingbird
import NIOCore

/// The body of a request that takes a lock, whose client must not decide for how long the lock is held.
///
/// The type is `@unchecked Sendable`, because a body has one reader, which awaits each read.
final class Upload: AsyncSequence, AsyncIteratorProtocol, @unchecked Sendable {
    /// The memory of the current request's body, if a middleware is reading it or has done so.
    @TaskLocal private static var share: UploadShare?

    /// Whether an outer middleware has done the work of ``awaitBody(of:upTo:stallingAtMost:within:)``.
    @TaskLocal static var isAwaited = false

    private var beginning: ByteBuffer?
    private var rest: RequestBody.AsyncIterator
    private let longestStall: Duration

    private init(beginning: ByteBuffer, rest: RequestBody.AsyncIterator, longestStall: Duration) {
        self.beginning = beginning
        self.rest = rest
        self.longestStall = longestStall
    }

    /// Runs a middleware with the request's share of the budget for uploads, and turns its rejection into an `HTTPError`.
    static func withShare(of budget: UploadBudget, _ work: (UploadShare) async throws -> Response) async throws
        -> Response
    {
        try await budget.withShare(or: Self.share) { share in
            try await Self.$share.withValue(share) { try await HTTPError.converting { try await work(share) } }
        }
    }

    /// Reads the body of a request into memory; of a larger one, the beginning.
    ///
    /// - Parameters:
    ///   - request: The request.
    ///   - limit: The number of bytes to read.
    ///   - longestStall: How long each read of the rest waits for the client, before it throws status 408.
    ///   - share: The memory for the bytes.
    /// - Returns: The request, whose handler can read the whole body.
    /// - Throws: The error of the upload, or `Rejection`.
    static func awaitBody(
        of request: Request,
        upTo limit: Int,
        stallingAtMost longestStall: Duration,
        within share: UploadShare
    ) async throws -> Request {
        guard !Self.isAwaited else { return request }
        var request = request
        var rest = request.body.makeAsyncIterator()
        let beginning = try await share.read(upTo: limit) { try await rest.next(isolation: #isolation) }
        request.body =
            beginning.readableBytes > limit
            ? RequestBody(asyncSequence: Upload(beginning: beginning, rest: rest, longestStall: longestStall))
            : RequestBody(buffer: beginning)
        return request
    }

    func makeAsyncIterator() -> Upload { self }

    @concurrent
    func next() async throws -> ByteBuffer? {
        if let beginning = self.beginning.take() { return beginning }
        return try await HTTPError.converting {
            try await StallWatch.run(limit: self.longestStall, failure: Rejection.stalledUpload) { watch in
                try await watch.waiting { try await self.rest.next(isolation: #isolation) }
            }
        }
    }
}
#endif
