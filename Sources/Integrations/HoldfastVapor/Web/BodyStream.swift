// SPDX-License-Identifier: Apache-2.0

#if Vapor
import HoldfastWeb
import NIOConcurrencyHelpers
import NIOCore
import Vapor

/// The stream of a request's body, which can be read a second time after a middleware has collected it.
///
/// A route of Vapor 4 does not tell its limit for bodies, and applies it only to a body that is still a stream. Vapor has
/// no public way back to the stream, so this type finds it by reflection. If a later Vapor names it differently, the body
/// stays collected, and the application's default limit takes the place of the route's. `make vapor` fails then.
struct BodyStream: Sendable {
    private let request: Request
    private let writer: any BodyStreamWriter
    /// Makes the stream the body of the request again.
    private let restore: @Sendable () -> Void

    /// Finds the stream before the body is collected; `nil` if the body has arrived in one piece.
    init?(of request: Request) {
        guard request.body.data == nil, let storage = Self.storage(of: request)?.snapshot(),
            let writer = Mirror(reflecting: storage.value).descendant("stream") as? any BodyStreamWriter
        else { return nil }
        self.request = request
        self.writer = writer
        self.restore = storage.restore
    }

    private static func storage(of request: Request) -> (any LockedValue)? {
        Mirror(reflecting: request).descendant("bodyStorage") as? any LockedValue
    }

    /// Warns if the requests of this Vapor lack the field with the stream.
    static func warnIfUnsupported(by app: Application) {
        guard Self.storage(of: Request(application: app, on: app.eventLoopGroup.any())) == nil else { return }
        app.logger.warning(
            """
            with this version of Vapor, a request with an Idempotency-Key is limited by routes.defaultMaxBodySize \
            and not by its route; set IdempotencyOptions.maximumBody for routes that need another limit
            """
        )
    }

    /// Makes the stream the request's collected body, within its share of the memory for uploads.
    ///
    /// - Returns: The body; `nil` if it exceeds the limit.
    func collect(upTo limit: Int, within share: UploadShare) async throws -> ByteBuffer? {
        var chunks = self.request.body.makeAsyncIterator()
        let body = try await share.read(upTo: limit) { try await chunks.next(isolation: #isolation) }
        guard body.readableBytes <= limit else { return nil }
        return try await self.streaming({ body }, to: { try await self.request.body.collect(max: nil).get() })
    }

    /// Calls a handler while the collected body is a stream again.
    ///
    /// Only the stream refers to the collected body then, so it is freed when the route has read its own copy.
    func rewound(for handler: () async throws -> Response) async throws -> Response {
        try await self.streaming({ self.request.body.data }, to: handler)
    }

    private func streaming<Result>(_ body: @escaping @Sendable () -> ByteBuffer?, to reader: () async throws -> Result)
        async throws -> Result
    {
        let eventLoop = self.request.eventLoop
        let isRead = eventLoop.makePromise(of: Void.self)
        // A handler need not read the body.
        defer { isRead.succeed(()) }
        try await eventLoop.submit {
            guard let body = body() else { return }
            self.restore()
            // Only an end makes the stream forget its last reader.
            self.request.body.drain { _ in eventLoop.makeSucceededVoidFuture() }
            self.writer.write(.end, promise: nil)
            self.writer.write(.buffer(body), promise: isRead)
            isRead.futureResult.whenComplete { _ in self.writer.write(.end, promise: nil) }
        }.get()
        return try await reader()
    }
}

/// A `NIOLockedValueBox` whose type of value is not public.
private protocol LockedValue {
    /// Returns the value, and a function that puts it back.
    func snapshot() -> (value: Any, restore: @Sendable () -> Void)
}

extension NIOLockedValueBox: LockedValue {
    fileprivate func snapshot() -> (value: Any, restore: @Sendable () -> Void) {
        let value = self.withLockedValue { $0 }
        let restore = Transfer { self.withLockedValue { $0 = value } }
        return (value, { restore.value() })
    }
}
#endif
