// SPDX-License-Identifier: Apache-2.0

#if Hummingbird || Vapor
import HTTPTypes
package import Holdfast
import HoldfastCache
import HoldfastCore
import HoldfastSystem
import Logging
import Synchronization

/// What the middleware has made of the key of a request, which its handler needs for a completion.
package enum KeyState: Sendable {
    /// The middleware has passed the request on because of its method.
    case ignored
    /// The request is handled under its key.
    case open(RequestCompletion)

    /// The lease of the key, if it has one.
    package var leases: [Lease] { if case .open(let completion) = self { [completion.lease] } else { [] } }

    /// Returns the state that counts behind two middlewares: that of the innermost one that has the key.
    package static func inner(_ state: KeyState?, within outer: KeyState?) -> KeyState? {
        if case .open? = state { state } else { outer ?? state }
    }

    /// Fences the handler's transaction, and stores a response in it if the request has a key.
    ///
    /// - Parameters:
    ///   - state: What the middleware has left for the handler, or `nil` if nothing.
    ///   - keys: The request's headers `Idempotency-Key`.
    ///   - response: The response.
    ///   - leases: The other locks of the request, which the transaction needs too.
    ///   - execute: Runs a statement in the transaction.
    /// - Returns: The response.
    /// - Throws: As `Lease.fenceAndComplete`.
    package static func complete<Response: WebResponse>(
        _ state: KeyState?,
        of keys: [String],
        with response: Response,
        under leases: [Lease] = [],
        by execute: (String) async throws -> Void
    ) async throws -> Response {
        if case .open(let completion)? = state {
            return try await completion.send(response, under: leases, by: execute)
        }
        guard try state != nil || IdempotencyKeyField.key(among: keys) == nil else {
            throw LockError(
                .invalidArgument,
                "the request has an Idempotency-Key, but this task is not behind the middleware for it"
            )
        }
        try await Lease.fence(asFarAsPossible: leases, by: execute)
        return response
    }

    /// Tells a store in memory that the transaction with the response was rolled back.
    package func noteRollback() {
        if case .open(let completion) = self { completion.noteRollback() }
    }

    /// Says that the effect of the request will commit with its response, so that it is safe to repeat after a crash.
    package func prepareCommit() async {
        if case .open(let completion) = self { await completion.prepareCommit() }
    }

    /// Says that the handler was cancelled inside the middleware, or that its response has failed after it had returned.
    package func noteInterruption() {
        if case .open(let completion) = self { completion.noteInterruption() }
    }
}

/// The response that a handler stores in its own transaction.
package final class RequestCompletion: Sendable {
    private struct Transaction {
        let response: KeptResponse
        let commit: PendingCommit
    }

    private let record: IdempotencyRecord
    /// Where the response and the attempt are; `nil` with another driver.
    private let slots: IdempotencyRecord.Slots?
    fileprivate let lease: Lease
    /// There are several if the handler repeats its transaction.
    private let transactions = Mutex<[Transaction]>([])
    private let hasLostLock = Atomic(false)
    private let isInterrupted = Atomic(false)
    private let isWithdrawn = Atomic(false)
    private let unsent = Mutex<KeptResponse?>(nil)

    init(of record: IdempotencyRecord, in slots: IdempotencyRecord.Slots?, under lease: Lease) {
        self.record = record
        self.slots = slots
        self.lease = lease
    }

    /// Whether a transaction may have the response or has lost a lock, so that nothing else may store one.
    var isDecidedByCommit: Bool {
        self.hasLostLock.load(ordering: .relaxed) || self.transactions.withLock { $0.contains(where: \.commit.isSent) }
    }

    /// The response of a completion on a store in memory.
    var responseInMemory: KeptResponse? { self.unsent.withLock { $0 } }

    /// Whether the attempt was withdrawn for a transaction.
    var hasWithdrawnAttempt: Bool { self.isWithdrawn.load(ordering: .relaxed) }

    /// Returns whether a handler without a final response has failed by itself.
    ///
    /// Not so if it was stopped in its work, or by a write that follows an effect, such as that of its session.
    func allowsRepeat(after ending: Result<some WebResponse, any Error>) -> Bool {
        switch ending {
        case .failure(is CancellationError): false
        case .failure(let error as LockError) where error.code == .lost: false
        case .failure(let error as CacheError) where error.followsEffect: false
        default: !Task.isCancelled && !self.isInterrupted.load(ordering: .relaxed)
        }
    }

    fileprivate func noteRollback() { self.unsent.withLock { $0 = nil } }

    fileprivate func noteInterruption() { self.isInterrupted.store(true, ordering: .relaxed) }

    /// Withdraws the attempt, because from now on only a commit counts.
    ///
    /// The response has a row of its own, so this write does not conflict with the snapshot of an open transaction.
    fileprivate func prepareCommit() async {
        guard let slots = self.slots, slots.response.database != nil, !self.hasWithdrawnAttempt else { return }
        do {
            if try await slots.attempt.apply(.discard) { self.isWithdrawn.store(true, ordering: .relaxed) }
        } catch {
            self.record.logger.warning(
                "a repeat would be refused after a crash",
                metadata: ["error": "\(ErrorText.forLog(error))"]
            )
        }
    }

    fileprivate func send<Response: WebResponse>(
        _ response: Response,
        under others: [Lease],
        by execute: (String) async throws -> Void
    )
        async throws -> Response
    {
        var response = response
        let options = self.record.options
        guard let body = try await response.collectBody(upTo: options.maximumResponse) else {
            throw LockError(
                .invalidArgument,
                "a stream, or a response above \(options.maximumResponse) bytes, cannot be stored"
            )
        }
        let kept = KeptResponse(fingerprint: self.record.hashed.fingerprint, head: response.head, body: body)
        let value = try self.slots?.response.committedValue(for: ValueChange(to: kept, expires: options.keptFor))
        let commit = PendingCommit {
            guard let value else {
                throw LockError(.unsupported, "only a HoldfastPersistDriver has a table for responses")
            }
            return .value(value)
        }
        self.transactions.withLock { $0.append(Transaction(response: kept, commit: commit)) }
        do {
            try await self.lease.fence(beside: others, committing: commit) { statement in
                await self.prepareCommit()
                try await execute(statement)
            }
        } catch let error as LockError where error.code == .lost && self.responseInMemory == nil {
            // The request ends in the same way whether the lease or the store has noticed the loss.
            self.hasLostLock.store(true, ordering: .relaxed)
            throw error
        }
        guard commit.isSent || self.unsent.withLock({ exchange(&$0, with: $0 ?? kept) }) == nil else {
            throw LockError.completedBefore
        }
        return response
    }

    /// Answers a request whose completion was sent: it has succeeded if and only if the table has a response.
    func response<Response: WebResponse>(after ending: Result<Response, any Error>) async throws -> Response {
        guard let kept = try await self.record.asking({ try await self.slots?.response.read() })
        else {
            // A handler that has caught the failure of its commit can say so itself.
            let returned = try ending.get()
            guard returned.head.status.code < 400 else { return returned }
            self.record.logger.error("a handler has returned, but its transaction has not committed")
            throw Rejection(.internalServerError, message: "the transaction of the request has not committed")
        }
        guard self.transactions.withLock({ $0.contains { $0.response == kept } }) else {
            return try kept.replay(to: self.record.hashed.fingerprint)
        }
        return try await self.response(kept, after: ending)
    }

    /// Answers a request whose transaction has committed a response, whatever its handler has done since.
    func response<Response: WebResponse>(_ kept: KeptResponse, after ending: Result<Response, any Error>) async throws
        -> Response
    {
        switch ending {
        case .success(let returned): return try await kept.response(preferring: returned, logger: self.record.logger)
        case .failure(is CancellationError): return try kept.response()
        case .failure(let error):
            self.record.logger.warning(
                "a handler has thrown after its commit",
                metadata: ["error": "\(ErrorText.forLog(error))"]
            )
            return try kept.response()
        }
    }
}
#endif
