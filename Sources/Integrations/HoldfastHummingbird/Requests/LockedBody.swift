// SPDX-License-Identifier: Apache-2.0

#if Hummingbird
import HTTPTypes
import Holdfast
import HoldfastCore
import HoldfastWeb
import Hummingbird
import NIOCore

/// The body of a response that is written under the lock of its request, after the middleware has returned.
final class LockedBody: Sendable {
    /// The error that closes the connection of a client which has stopped reading.
    private struct StalledClient: Error {}

    /// Passes chunks on, and keeps the end back, so that the lock is free when the client has the whole response.
    ///
    /// The type is `@unchecked Sendable`, because the task of the connection waits while the work of the lock uses it.
    private final class Writer: ResponseBodyWriter, @unchecked Sendable {
        private var base: any ResponseBodyWriter
        private var trailers: HTTPFields?
        private var isFinished = false
        var watch: StallWatch?

        init(_ base: any ResponseBodyWriter) { self.base = base }

        @concurrent
        func write(_ buffer: ByteBuffer) async throws {
            // The code of the body may not notice that the lock is lost.
            try Task.checkCancellation()
            try await self.watch?.waiting { try await self.send(buffer) }
        }

        @concurrent
        func finish(_ trailingHeaders: HTTPFields?) async throws {
            self.trailers = trailingHeaders
            self.isFinished = true
        }

        @concurrent
        func sendEnd() async throws {
            if self.isFinished { try await self.base.finish(self.trailers) }
        }

        @concurrent
        private func send(_ buffer: ByteBuffer) async throws { try await self.base.write(buffer) }
    }

    /// The largest body that is collected under the lock, so that the lock does not wait for the client.
    private static let largestCollectedBody = 1 << 20

    private let body: ResponseBody
    /// A second hold of the request's lock.
    private let lease: Lease
    private let locks: LockService
    private let longestStall: Duration

    private init(_ body: ResponseBody, under lease: Lease, of locks: LockService, stall: Duration) {
        self.body = body
        self.lease = lease
        self.locks = locks
        self.longestStall = stall
    }

    /// Hummingbird writes no body for `HEAD`, and a middleware can replace the response.
    deinit { self.locks.runInBackground { [lease] in await lease.release() } }

    /// Makes the body of a response now, or keeps the lock until it is written.
    ///
    /// Call it in the work of the lock.
    static func finish(_ response: Response, under lease: Lease, of locks: LockService, stall: Duration) async throws
        -> Response
    {
        var response = response
        if try await BodyCollector.collect(&response, upTo: Self.largestCollectedBody) != nil { return response }
        let locked = LockedBody(response.body, under: try lease.addHold(), of: locks, stall: stall)
        response.body = ResponseBody(contentLength: response.body.contentLength) { try await locked.write(to: $0) }
        return response
    }

    private func write(to base: any ResponseBodyWriter) async throws {
        try self.lease.checkValid()
        let writer = Writer(base)
        try await StallWatch.run(limit: self.longestStall, failure: StalledClient()) { watch in
            writer.watch = watch
            try await lend {
                try await Lease.adding([self.lease], as: self.lease) { try await self.body.write(writer) }
            } to: { work in
                try await self.locks.hold([self.lease]) { try await work.run() }
            }
        }
        try await writer.sendEnd()
    }
}
#endif
