// SPDX-License-Identifier: Apache-2.0

import Holdfast
import HoldfastAccess
import HoldfastCore
import HoldfastSystem
import Synchronization

/// What clients do with locks over the API: a request in, an answer out.
///
/// The store knows all locks and requests, so a client can send the next request to another server.
final class LockOperations: Sendable {
    /// An answer that is no error.
    struct Answer: Sendable {
        var status = 200
        var body: JSONObject
        /// The id by which the client knows its request for a lock.
        var request: RequestID?
        /// The request to withdraw if the client does not get the answer.
        ///
        /// Only for ids that the server made: a client that knows the id sends the request again.
        var undelivered: LockRequest?
    }

    /// The longest time for which a call waits.
    ///
    /// Proxies end calls after a minute.
    static let longestWait: Duration = .seconds(50)

    let locks: LockService
    /// The locks that were released lately, so that a repeated release has the same answer.
    private let released = Mutex(RecentRequests(capacity: Limits.rememberedRequests))
    /// The locks that this server granted or renewed lately.
    private let granted = Mutex(RecentRequests(capacity: Limits.rememberedRequests))
    /// The locks whose loss was reported lately, so that each loss counts once.
    private let lost = Mutex(RecentRequests(capacity: Limits.rememberedRequests))

    init(locks: LockService) { self.locks = locks }

    // MARK: - Acquiring

    /// Requests a lock, or waits on with a request that was sent before.
    ///
    /// - Parameters:
    ///   - body: The request.
    ///   - caller: Who sent it.
    /// - Returns: The lock, or the position in the queue.
    /// - Throws: ``Problem`` or `LockError`, and `CancellationError` if the client has gone.
    func acquire(_ body: AcquireBody, for caller: Caller) async throws -> Answer {
        try caller.require(.lock, on: body.name)
        let (id, request) = body.lockRequest(of: caller)
        let undelivered = body.request == nil ? request : nil
        do {
            let started = ContinuousClock.now
            let answer = try await self.locks.clients.acquire(
                request,
                waitingAtMost: min(body.wait, Self.longestWait)
            )
            try caller.requireLastingAccess(to: body.name)
            if case .held(let grant) = answer { try await self.accept(grant, mayBeRepeated: body.request != nil) }
            var reply = try Self.answer(answer, to: request, waited: .now - started)
            reply.body = ["name": .string(body.name.name), "request": .string(id.secret)] + reply.body
            (reply.request, reply.undelivered) = (id, undelivered)
            return reply
        } catch {
            if let undelivered, (error as? Problem)?.code != "busy" { await self.takeBack(undelivered) }
            guard (error as? LockError)?.code == .deadlock, !caller.client.allows(.seeNames) else { throw error }
            // The message of the error names all locks of the cycle.
            throw Problem(409, code: "deadlock", detail: "the request for '\(body.name.name)' was part of a deadlock")
        }
    }

    /// Notes a lock that its client is about to get.
    ///
    /// - Throws: ``Problem`` if the id holds the lock in another mode: stores answer a repeated id without comparing it.
    func accept(_ grant: Grant, mayBeRepeated: Bool) async throws {
        self.granted.withLock { $0.insert(grant.id) }
        guard mayBeRepeated, grant.mode != .shared,
            let holder = try await self.locks.holders(of: grant.resource).first(where: {
                $0.reference == grant.id.reference
            }),
            holder.mode != grant.mode
        else { return }
        throw Problem.invalid("this request holds the lock in mode \(holder.mode); send that mode, or convert the lock")
    }

    private static func answer(
        _ answer: ClientLocks.Answer,
        to request: LockRequest,
        waited: Duration
    ) throws(Problem) -> Answer {
        switch answer {
        case .held(let grant):

            let hold: JSONObject = [
                "state": .string("held"), "fencing_token": .string(grant.fencingToken.description),
                "mode": .string(grant.mode.description), "waited_s": .decimal(waited.inSeconds, places: 3),
            ]
            return Answer(body: hold + Self.times(of: grant.lease, validUntil: grant.validUntil))
        case .waiting(let queued):
            let wait: JSONObject = [
                "state": .string("waiting"), "position": .integer(Int64(queued.position + 1)),
                "held_by": .array(queued.blockers.map { .string($0.name) }),
                "place_kept_s": .decimal(ClientLocks.queueTimeout.inSeconds, places: 3),
            ]
            return Answer(status: 202, body: wait)
        case .busy(let blockers):
            throw Problem(
                409,
                code: "busy",
                detail: "'\(request.resource.name)' is not free; send `wait` to wait for it",
                members: ["blockers": .array(blockers.map(LockView.json))]
            )
        case .ended: throw .ended
        }
    }

    /// How long a client can rely on a lock, and when it has to renew it, which is always earlier.
    private static func times(of lease: Duration, validUntil: ContinuousClock.Instant) -> JSONObject {
        let left = max(.zero, validUntil - .now)
        return [
            "expires_in_s": .decimal(left.inSeconds, places: 3),
            "renew_every_s": .decimal(min(lease / 3, left / 2).inSeconds, places: 3),
        ]
    }

    /// Releases the lock of an answer that did not reach its client, or ends its wait.
    func takeBack(_ request: LockRequest) async { await self.locks.clients.abandon(request) }

    // MARK: - Held locks

    /// Renews locks.
    ///
    /// - Returns: The result for each lock in order: `renewed`, `lost` or `unknown`.
    func renew(_ body: HoldsBody, for caller: Caller) async throws -> Answer {
        guard let lease = body.lease else { throw Problem.invalid("lease is missing: how long the locks stay held") }
        for hold in body.holds { try caller.require(.lock, on: hold.name) }
        let abilities = self.locks.capabilities
        guard (abilities.minimumLease...abilities.maximumLease).contains(lease) else {
            throw Problem.invalid("lease must be \(abilities.minimumLease.brief) to \(abilities.maximumLease.brief)")
        }
        let keys = body.holds.map { $0.key(of: caller) }
        let (replies, timeline) = try await self.locks.clients.renew(keys, for: lease)
        self.granted.withLock { granted in
            for case (let key, .renewed) in zip(keys, replies) { granted.insert(key.id) }
        }
        let results = zip(body.holds, replies).map { hold, reply -> HoldResult in
            switch reply {
            case .renewed(let isWanted):
                return HoldResult(hold, result: "renewed", members: ["release_requested": .bool(isWanted)])
            case .lost(let reason): return self.loss(of: hold, by: caller, reason: reason)
            case .unknown: return HoldResult(hold, result: "unknown", failure: .unknown)
            }
        }
        return try HoldResult.answer(results, times: Self.times(of: timeline.lease, validUntil: timeline.validUntil))
    }

    /// The result for a lock that its client does not hold any more.
    private func loss(of hold: HoldBody, by caller: Caller, reason: LossReason = .expired) -> HoldResult {
        let grant = Grant(
            id: hold.key(of: caller).id,
            resource: hold.name,
            mode: .exclusive,
            owner: caller.owner(of: hold.request, named: nil, label: nil),
            fencingToken: .zero,
            lease: .zero,
            validUntil: .now
        )
        self.reportLoss(of: grant, reason: reason, held: .zero)
        return HoldResult(hold, result: "lost", failure: .lost)
    }

    /// Tells the observer of a loss, unless it knows of it or the client has released the lock.
    func reportLoss(of grant: Grant, reason: LossReason, held: Duration) {
        guard !self.released.withLock({ $0.contains(grant.id) }) else { return }
        let isNew = self.lost.withLock { lost in
            defer { lost.insert(grant.id) }
            return !lost.contains(grant.id)
        }
        if isNew { self.locks.clients.observe(.lost(grant, reason: reason, held: held)) }
    }

    /// Releases locks, or withdraws requests that wait.
    ///
    /// - Returns: The result for each lock in order: `released`, `withdrawn`, `lost` or `unknown`.
    func release(_ body: HoldsBody, for caller: Caller) async throws -> Answer {
        for hold in body.holds { try caller.require(.lock, on: hold.name) }
        let results = await self.forEach(body.holds) { hold in
            let key = hold.key(of: caller)
            switch await self.locks.clients.release(key) {
            case .released:
                self.released.withLock { $0.insert(key.id) }
                return HoldResult(hold, result: "released")
            case .unknown: return HoldResult(hold, result: "unknown", failure: .unknown)
            case .alreadyLost:
                if self.released.withLock({ $0.contains(key.id) }) { return HoldResult(hold, result: "released") }
                // A request that waits is no lock yet.
                switch await self.locks.clients.withdraw(key) {
                case .withdrawn, .released:
                    self.released.withLock { $0.insert(key.id) }
                    return HoldResult(hold, result: "withdrawn")
                case .notFound where self.granted.withLock({ $0.contains(key.id) }):
                    return self.loss(of: hold, by: caller)
                // The request may never have held the lock, or another server has released it.
                case .notFound: return HoldResult(hold, result: "lost", failure: .lost)
                case nil: return HoldResult(hold, result: "unknown", failure: .unknown)
                }
            }
        }
        return try HoldResult.answer(results)
    }

    /// Changes the modes of locks.
    ///
    /// - Returns: The result for each lock in order: `converted`, `busy` or `lost`.
    func convert(_ body: HoldsBody, for caller: Caller) async throws -> Answer {
        for hold in body.holds {
            try caller.require(.lock, on: hold.name)
            guard hold.mode != nil else { throw Problem.invalid("mode is missing: the new mode of the lock") }
        }
        let results = await self.forEach(body.holds) { hold in
            do {
                let conversion = Conversion(hold.key(of: caller), to: hold.mode ?? .exclusive)
                switch try await self.locks.clients.convert(conversion) {
                case .converted(let token):
                    return HoldResult(hold, result: "converted", members: ["fencing_token": .string(token.description)])
                case .busy(let blockers): return HoldResult(hold, blockers: blockers)
                case .waiting(let queued): return HoldResult(hold, blockers: queued.blockers)
                case .lost: return self.loss(of: hold, by: caller)
                }
            } catch {
                let message = (error as? LockError)?.message ?? "the store did not answer"
                return HoldResult(hold, result: "unknown", failure: .unknown, members: ["detail": .string(message)])
            }
        }
        return try HoldResult.answer(results)
    }

    /// Calls the store for several locks at the same time.
    private func forEach(
        _ holds: [HoldBody],
        _ body: @escaping @Sendable (HoldBody) async -> HoldResult
    ) async -> [HoldResult] {
        if holds.count == 1 { return [await body(holds[0])] }
        return await withTaskGroup(of: (Int, HoldResult).self) { group in
            for (index, hold) in holds.enumerated() { group.addTask { (index, await body(hold)) } }
            var results: [Int: HoldResult] = [:]
            for await (index, result) in group { results[index] = result }
            return holds.indices.compactMap { results[$0] }
        }
    }

    // MARK: - For operators

    /// Asks the holders of a lock to release it, or takes it away from them.
    func revoke(_ body: RevokeBody, for caller: Caller) async throws -> Answer {
        try caller.require(.operate, on: body.name)
        if body.isForced {
            let holders = try await self.locks.forceRelease(body.name)
            return Answer(body: ["result": .string("taken"), "holders": .array(holders.map(LockView.json))])
        }
        let reply = try await self.locks.revoke(body.name)
        return Answer(
            status: 202,
            body: [
                "result": .string("asked"), "holders": .array(reply.asked.map(LockView.json)),
                "reached": .integer(Int64(reply.reached)),
            ]
        )
    }
}

/// The result of an operation for one of several held locks.
struct HoldResult: Sendable {
    /// Why an operation did not succeed for a lock, the more serious reason first.
    enum Failure: Int, Comparable {
        case lost
        case unknown
        case busy

        static func < (left: Failure, right: Failure) -> Bool { left.rawValue < right.rawValue }

        var problem: Problem {
            switch self {
            case .lost:
                Problem(410, code: "lost", detail: "a lock is not held any more; stop the work that it protects")
            case .unknown:
                Problem(503, code: "storeUnavailable", detail: "the store did not confirm it", isOutcomeKnown: false)
            case .busy: Problem(409, code: "busy", detail: "other holders are in the way")
            }
        }
    }

    private let json: JSONObject
    private let failure: Failure?

    init(_ hold: HoldBody, result: String, failure: Failure? = nil, members: JSONObject = [:]) {
        self.json = ["name": .string(hold.name.name), "result": .string(result)] + members
        self.failure = failure
    }

    /// The result for a lock whose mode other holders do not admit.
    init(_ hold: HoldBody, blockers: [Holder]) {
        self.init(hold, result: "busy", failure: .busy, members: ["blockers": .array(blockers.map(LockView.json))])
    }

    /// The answer with all results.
    ///
    /// It is an error if the operation did not succeed for one of the locks, so that clients that only look at the status
    /// notice it.
    static func answer(_ results: [HoldResult], times: JSONObject = [:]) throws(Problem) -> LockOperations.Answer {
        let body: JSONObject = ["results": .array(results.map { .object($0.json) })] + times
        guard var problem = results.compactMap(\.failure).min()?.problem else { return .init(body: body) }
        (problem.members, problem.failures) = (body, results.map(\.failure))
        throw problem
    }
}
