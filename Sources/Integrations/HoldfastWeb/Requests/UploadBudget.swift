// SPDX-License-Identifier: Apache-2.0

#if Hummingbird || Vapor
import HTTPTypes
package import NIOCore
import Synchronization

/// The memory for the bodies that middleware reads before it takes a lock: 64 MiB for all requests of a process.
///
/// A quarter is kept for bodies of up to 1 MiB, so that large uploads keep no payment out. A body of up to 16 KiB is not
/// counted, because its connection takes as much. A body that needs more than the rest passes while it is the only large one.
package final class UploadBudget: Sendable {
    /// Bytes of the two parts of the budget.
    fileprivate struct Bytes {
        var small = 0
        var large = 0
    }

    /// The budget of this process.
    package static let shared = UploadBudget()

    private static let largestUncountedBody = 16 << 10
    private static let largestSmallBody = 1 << 20
    private static let limit = Bytes(small: 16 << 20, large: 48 << 20)

    private let used = Mutex(Bytes())
    /// How long a client may send nothing, because its bytes are missing to others meanwhile.
    fileprivate let longestStall: Duration

    package init(longestStall: Duration = .seconds(30)) { self.longestStall = longestStall }

    /// Runs the middleware of a request with its share of the budget.
    ///
    /// - Parameters:
    ///   - outer: The share that an outer middleware has for the same body.
    ///   - work: The middleware and all that follows it.
    /// - Returns: The result of the work.
    /// - Throws: The error of the work.
    package func withShare<Result>(or outer: UploadShare?, work: (UploadShare) async throws -> Result) async rethrows
        -> Result
    {
        if let outer { return try await work(outer) }
        let share = UploadShare(of: self)
        defer { share.size.withLock { _ = self.resize(from: exchange(&$0, with: 0), to: 0) } }
        return try await work(share)
    }

    /// Returns whether there was room; if not, the old bytes are free at once, so that one of several uploads gets through.
    fileprivate func resize(from old: Int, to new: Int) -> Bool {
        let before = Self.bytes(ofBody: old)
        let after = Self.bytes(ofBody: new)
        return self.used.withLock { used in
            used = Bytes(small: used.small - before.small, large: used.large - before.large)
            let wanted = Bytes(small: used.small + after.small, large: used.large + after.large)
            guard wanted.small <= Self.limit.small, wanted.large <= Self.limit.large else { return false }
            used = wanted
            return true
        }
    }

    private static func bytes(ofBody size: Int) -> Bytes {
        guard size > Self.largestUncountedBody else { return Bytes() }
        return size > Self.largestSmallBody ? Bytes(large: min(size, Self.limit.large)) : Bytes(small: size)
    }
}

/// The part of an ``UploadBudget`` that the body of one request takes, which grows with the bytes that have arrived.
package final class UploadShare: Sendable {
    private let budget: UploadBudget
    fileprivate let size = Mutex(0)

    fileprivate init(of budget: UploadBudget) { self.budget = budget }

    /// Reads a body into memory, until it ends or exceeds a limit.
    ///
    /// - Throws: ``Rejection`` with status 503 beyond the budget and 408 after a stall, or the error of the upload.
    package func read(upTo limit: Int, by next: () async throws -> ByteBuffer?) async throws -> ByteBuffer {
        try await StallWatch.run(limit: self.budget.longestStall, failure: Rejection.stalledUpload) { watch in
            var body = ByteBuffer()
            while body.readableBytes <= limit, let chunk = try await watch.waiting(for: next) {
                try self.grow(to: body.readableBytes + chunk.readableBytes)
                if body.readableBytes == 0 { body = chunk } else { body.writeImmutableBuffer(chunk) }
            }
            // A stream can end early, and without an error, when its reader is cancelled.
            try Task.checkCancellation()
            return body
        }
    }

    private func grow(to new: Int) throws(Rejection) {
        let hasRoom = self.size.withLock { size in
            guard new > size else { return true }
            let hasRoom = self.budget.resize(from: size, to: new)
            size = hasRoom ? new : 0
            return hasRoom
        }
        guard hasRoom else { throw .unavailable("the server is receiving too many large requests") }
    }
}

extension Rejection {
    /// The answer to a client that has stopped sending its body.
    package static let stalledUpload = Rejection(.requestTimeout, message: "the upload has stalled")
}
#endif
