// SPDX-License-Identifier: Apache-2.0

#if Hummingbird
import Holdfast
import HoldfastCache
import HoldfastCore
public import Hummingbird
import Logging
import Synchronization

extension Request {
    /// Fences your open PostgreSQL transaction, and stores the response to this request in it.
    ///
    /// ```swift
    /// try await database.transaction { sql in
    ///     let payment = try await book(order, on: sql)
    ///     return try await request.fenceAndComplete(with: created(payment)) { try await sql.execute($0) }
    /// }
    /// ```
    ///
    /// Call it last in the one transaction that has the effect of a handler behind ``IdempotencyKey``. If that commits,
    /// this request and each repeat get the response, even if the handler throws afterwards or its process dies. If not,
    /// a repeat runs the handler again.
    ///
    /// For a request without a key, the closure is not called. With a store in memory it is not called either, and the
    /// response is stored when the handler returns.
    ///
    /// - Parameters:
    ///   - response: The response, which must be no stream and no larger than ``IdempotencyOptions/maximumResponse``.
    ///   - execute: Runs one statement, which has no parameters and returns no rows, and throws if that fails. It
    ///     contains the response, which PostgreSQL logs with an error.
    /// - Returns: The response, for the handler to return.
    /// - Throws: As `Lease.fenceAndComplete`. The code is also `invalidArgument` if the response cannot be stored or the
    ///   task is not that of the middleware, and `unsupported` unless the driver's table is beside the locks.
    public func fenceAndComplete(with response: Response, _ execute: (String) async throws -> Void) async throws
        -> Response
    {
        if let completion = RequestCompletion.current { return try await completion.send(response, by: execute) }
        guard try RequestCompletion.ignoresKey || IdempotencyKeyField.key(of: self) == nil else {
            throw LockError(
                .invalidArgument,
                "the request has an Idempotency-Key, but this task is not behind IdempotencyKey"
            )
        }
        return response
    }
}

/// The response that a handler stores in its own transaction.
final class RequestCompletion: Sendable {
    private struct Attempt {
        let response: KeptResponse
        let commit: PendingCommit
    }

    /// That of the request that the current task handles.
    @TaskLocal static var current: RequestCompletion?
    /// Whether the middleware has passed the request on because of its method.
    @TaskLocal static var ignoresKey = false

    private let record: IdempotencyRecord
    /// Where the response belongs; `nil` with another driver.
    private let place: StoredValue?
    private let leases: [Lease]
    /// There are several if the handler repeats its transaction.
    private let attempts = Mutex<[Attempt]>([])
    private let unsent = Mutex<KeptResponse?>(nil)

    init(of record: IdempotencyRecord, at place: StoredValue?, under leases: [Lease]) {
        self.record = record
        self.place = place
        self.leases = leases
    }

    /// Whether a transaction may have the response, so that nothing else may store one.
    var isSent: Bool { self.attempts.withLock { $0.contains(where: \.commit.isSent) } }

    /// The response of a completion on a store in memory.
    var responseInMemory: KeptResponse? { self.unsent.withLock { $0 } }

    fileprivate func send(_ response: Response, by execute: (String) async throws -> Void) async throws -> Response {
        var response = response
        let options = self.record.options
        guard let body = try await BodyCollector.collect(&response, upTo: options.maximumResponse) else {
            throw LockError(
                .invalidArgument,
                "a stream, or a response above \(options.maximumResponse) bytes, cannot be stored"
            )
        }
        let kept = KeptResponse(fingerprint: self.record.name.fingerprint, head: response.head, body: body)
        let value = try await self.place?.committedValue(for: ValueChange(to: kept, expires: options.keptFor))
        let commit = PendingCommit {
            guard let value else {
                throw LockError(.unsupported, "only a HoldfastPersistDriver has a table for responses")
            }
            return .value(value)
        }
        self.attempts.withLock { $0.append(Attempt(response: kept, commit: commit)) }
        try await self.leases[0].fence(beside: Array(self.leases.dropFirst()), committing: commit, by: execute)
        guard commit.isSent || self.unsent.withLock({ exchange(&$0, with: $0 ?? kept) }) == nil else {
            throw LockError(.fenced, "this or an earlier transaction has completed this work")
        }
        return response
    }

    /// Answers a request whose completion was sent: it has succeeded if and only if the table has a response.
    func response(after ending: Result<Response, any Error>) async throws -> Response {
        guard let kept = try await self.record.asking({ try await self.place?.readRow(as: KeptResponse.self) }) else {
            _ = try ending.get()
            self.record.logger.error("a handler has returned, but its transaction has not committed")
            throw HTTPError(.internalServerError, message: "the transaction of the request has not committed")
        }
        guard self.attempts.withLock({ $0.contains { $0.response == kept } }) else {
            return try kept.replay(to: self.record.name.fingerprint)
        }
        switch ending {
        case .success(let returned): return try await kept.response(preferring: returned)
        case .failure(is CancellationError): return try kept.response()
        case .failure(let error):
            self.record.logger.warning("a handler has thrown after its commit", metadata: ["error": "\(error)"])
            return try kept.response()
        }
    }
}
#endif
