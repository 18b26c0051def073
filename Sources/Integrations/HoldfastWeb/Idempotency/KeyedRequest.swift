// SPDX-License-Identifier: Apache-2.0

#if Hummingbird || Vapor
import HTTPTypes
import Holdfast
import HoldfastCache
import HoldfastCore
import Logging
import NIOCore
import Synchronization

/// Handles one request with an idempotency key: takes its lock, records the attempt, runs it, and stores its response.
final class KeyedRequest<Exchange: WebExchange>: Sendable {
    typealias Response = Exchange.Response

    /// The pauses and the number of the tries to withdraw an attempt after its request has ended: about an hour.
    private static var lateWithdrawals: (pauses: RetrySchedule, attempts: Int) {
        (RetrySchedule(base: .milliseconds(200), cap: .seconds(1)), 7200)
    }

    private let exchange: Exchange
    private let record: IdempotencyRecord
    private let requests: LockedRequests
    private let hasLocked = Atomic(false)

    private var options: IdempotencyOptions { self.record.options }

    init(_ exchange: Exchange, record: IdempotencyRecord, locks: LockService) {
        self.exchange = exchange
        self.record = record
        self.requests = LockedRequests(locks: locks, busy: .keyInUse)
    }

    func respond() async throws -> Response {
        do {
            return try await RecordedWork.$isRunning.withValue(true) {
                let options = LockOptions(waitLimit: .zero, lease: self.options.lease, label: "idempotency key")
                return try await self.requests.respond(under: self.lock, mode: .exclusive, options: options) { lease in
                    try await self.respond(holding: lease)
                }
            }
        } catch  where !self.hasLocked.load(ordering: .relaxed) {
            // A stored response needs no lock, which a process that has died can still hold.
            guard let response: Response = try await self.record.replayIfAvailable() else { throw error }
            return response
        }
    }

    /// The lock of the key, as 0.7 names it; drivers do not exclude each other on a store with shared locks.
    private var lock: Resource {
        guard let driver = self.record.store as? ValueStore, self.requests.locks.capabilities.modes.contains(.shared)
        else { return self.record.hashed.resource }
        let digest = Credentials.digest(of: [driver.name, self.record.hashed.key, "driver"])
        return Resource(escaping: "idempotency/\(digest)")
    }

    private func respond(holding lease: Lease) async throws -> Response {
        self.hasLocked.store(true, ordering: .relaxed)
        switch try await self.record.lookUp() as IdempotencyRecord.State<Response> {
        case .handled(let response): return response
        case .open(var slots):
            do {
                slots = try await self.record.begin(in: slots)
                try Task.checkCancellation()
            } catch {
                // A write that has failed may have taken effect.
                await self.withdrawAttempt()
                throw error
            }
            return try await self.run(offering: RequestCompletion(of: self.record, in: slots, under: lease))
        }
    }

    private func run(offering completion: RequestCompletion) async throws -> Response {
        let ending = await Self.ending { try await self.exchange.handle(with: .open(completion)) }
        if completion.isDecidedByCommit {
            if !completion.hasWithdrawnAttempt { await self.withdrawAttempt() }
            let answer = await self.requests.locks.runUncancelled {
                await Self.ending { try await completion.response(after: ending) }
            }
            guard let answer else { throw Rejection.unavailable("the service has stopped") }
            return try answer.get()
        }
        if let kept = completion.responseInMemory {
            if let other = try await self.save(kept) { return other }
            return try await completion.response(kept, after: ending)
        }
        if let response = try await self.keepIfFinal(ending) { return response }
        if !completion.hasWithdrawnAttempt, completion.allowsRepeat(after: ending) { await self.withdrawAttempt() }
        return try ending.mapError(Self.followingEffect).get()
    }

    /// Lets a repeat run the handler, even if the request is cancelled or the store is down.
    private func withdrawAttempt() async {
        let record = self.record
        let locks = self.requests.locks
        // Under the lock, a repeat is asked to wait instead of being refused.
        let isWithdrawn = await locks.runUncancelled { (try? await record.outlastingOutage(record.withdraw)) != nil }
        guard isWithdrawn != true else { return }
        record.logger.warning("repeats of a failed request are refused until the store of idempotency keys answers")
        locks.runInBackground {
            let (pauses, attempts) = Self.lateWithdrawals
            try? await pauses.retrying(attempts: attempts, sleep: { try await Task.sleep(for: $0) }, record.withdraw)
        }
    }

    private static func ending(of work: () async throws -> Response) async -> Result<Response, any Error> {
        do { return .success(try await work()) } catch { return .failure(error) }
    }

    /// Stores a final response or error for repeated requests; the error is thrown, so that it is answered as without a key.
    ///
    /// - Returns: The response, or the one that the store has instead; `nil` if the ending is not final.
    private func keepIfFinal(_ ending: Result<Response, any Error>) async throws -> Response? {
        switch ending {
        case .success(var response):
            guard self.options.isFinal(response.head.status) else { return nil }
            return try await self.save(&response, thrown: nil) ?? response
        case .failure(let error):
            guard var answer = try self.exchange.answer(to: error, if: self.options.isFinal) else { return nil }
            guard let other = try await self.save(&answer.response, thrown: .init(reason: answer.reason)) else {
                throw error
            }
            return other
        }
    }

    /// Errors of Holdfast may follow the effect of the handler, and so ask for no repeat.
    private static func followingEffect(_ error: any Error) -> any Error {
        switch error {
        case var error as CacheError:
            error.followsEffect = true
            return error
        case var error as LockError:
            error.followsEffect = true
            return error
        default: return error
        }
    }

    /// Reads the body of a response, and stores the response.
    private func save(_ response: inout Response, thrown: KeptResponse.Thrown?) async throws -> Response? {
        let fingerprint = self.record.hashed.fingerprint
        let body: ByteBuffer?
        do { body = try await response.collectBody(upTo: self.options.maximumResponse) } catch {
            // The handler has had its effect, whatever becomes of its body.
            _ = try? await self.save(KeptResponse(fingerprint: fingerprint, head: response.head, body: nil))
            throw error
        }
        return try await self.save(
            KeptResponse(fingerprint: fingerprint, head: response.head, body: body, thrown: thrown)
        )
    }

    /// Stores a response even if the request is cancelled, and returns or throws what the store has instead.
    private func save(_ kept: KeptResponse) async throws -> Response? {
        let other = await self.requests.locks.runUncancelled { () -> Result<Response, KeptError>? in
            await self.record.save(kept)
        }
        return try other??.get()
    }
}
#endif
