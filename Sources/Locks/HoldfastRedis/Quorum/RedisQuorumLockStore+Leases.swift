// SPDX-License-Identifier: Apache-2.0

public import HoldfastCore
import HoldfastRedisClient
import Synchronization

extension RedisQuorumLockStore {
    /// Renews grants; see ``LockStore/renew(_:)``.
    ///
    /// Takes one round trip to all servers at the same time. A grant is renewed if a majority renews it. It is lost if
    /// so many servers have lost it that no majority is left. A server that has lost a grant or missed its upgrade
    /// does not count. It is repaired, as is a server that has missed a downgrade or the end of a waiting upgrade.
    ///
    /// - Parameter renewals: The renewals, at most ``Limits/maximumRenewalBatch``.
    /// - Returns: A reply for each renewal, in order.
    /// - Throws: ``LockError`` if no majority answers.
    public func renew(_ renewals: [Renewal]) async throws -> [RenewReply] {
        guard !renewals.isEmpty else { return [] }
        guard renewals.count <= Limits.maximumRenewalBatch else {
            throw LockError(.invalidArgument, "at most \(Limits.maximumRenewalBatch) grants can be renewed at once")
        }
        for renewal in renewals { try self.check(lease: renewal.lease) }
        return try await self.renewUnguarded(renewals)
    }

    /// Renews grants for leases that may be longer than the restart guard.
    func renewUnguarded(_ renewals: [Renewal]) async throws -> [RenewReply] {
        let sent = ContinuousClock.now
        let total = self.nodes.count
        let commands = self.nodes[0].commands
        let outcome = await FanOut.run(total) { number, done in
            self.nodes[number].run(for: renewals, command: { commands.renewOnNode($0) }, done: done)
        } decide: { (answers: [Result<[RenewVote], LockError>?]) -> RenewVoteCount? in
            let tally = RenewVoteCount(answers, for: renewals)
            return tally.isSettled || !answers.contains { $0 == nil } ? tally : nil
        } afterwards: { number, answer, tally in
            guard case .success(let votes) = answer else { return }
            for (index, vote) in votes.enumerated() {
                self.repair(after: vote, to: renewals[index], decidedAs: tally.replies[index], on: number)
            }
        }
        if let error = outcome.failure(needed: self.needed) { throw error }
        self.requests.withLock { requests in
            for (renewal, reply) in zip(renewals, outcome.replies) {
                switch reply {
                case .renewed:
                    requests.update(renewal.key.id) { $0.validUntil = sent.advanced(by: renewal.lease) }
                case .lost:
                    // A downgrade can have overtaken the renewal, so a converted grant stays until its release.
                    if renewal.mode == nil || requests[renewal.key.id]?.wasConverted != true {
                        requests.forget(renewal.key.id)
                    }
                case .unknown: break
                }
            }
        }
        return outcome.replies
    }

    /// Releases a lock; see ``LockStore/release(_:)``.
    ///
    /// Takes one round trip to all servers at the same time, and returns when a majority has answered. It includes
    /// servers that may have granted the lock without the knowledge of this store.
    ///
    /// - Parameter grant: The grant.
    /// - Returns: Whether the lock was released or already lost.
    /// - Throws: ``LockError`` if no majority answers. On servers that the release does not reach, the lease expires.
    public func release(_ grant: GrantKey) async throws -> ReleaseReply {
        let (doubted, entry) = self.requests.withLock { ($0.doubted(grant.id), $0.remove(grant.id)) }
        let total = self.nodes.count
        let needed = self.needed
        let waitsForAll = self.configuration.waitsForAll
        let time = entry?.request.lease ?? Self.withdrawalLimit
        let outcome = await FanOut.run(total) { number, done in
            let node = self.nodes[number]
            let isKnown = entry?.nodes.contains(number) ?? true
            node.release(grant, within: time) { outcome in
                // The request may wait there, or a copy of it may arrive after the release.
                if case .success(let reply) = outcome, doubted.contains(number) || (!isKnown && reply == .alreadyLost) {
                    node.withdraw(grant, within: time)
                }
                done(outcome)
            }
        } decide: { (answers: [Result<ReleaseReply, LockError>?]) -> Result<ReleaseReply, LockError>? in
            let replies = answers.compactMap { try? $0?.get() }
            let released = replies.count { $0 == .released }
            let lost = replies.count - released
            let isComplete = !answers.contains { $0 == nil }
            if waitsForAll, !isComplete { return nil }
            if released >= needed { return .success(.released) }
            if lost > total - needed { return .success(.alreadyLost) }
            // A server that has never granted the lock says nothing about its loss.
            let holding = entry?.nodes.compactMap { try? answers[$0]?.get() } ?? []
            if replies.count >= needed, Set(holding) == [.released] { return .success(.released) }
            guard isComplete else { return nil }
            return .failure(Self.silence(answers, answered: released + lost, needed: needed))
        }
        return try outcome.get()
    }

    /// Withdraws a request; see ``LockStore/withdraw(_:)``.
    ///
    /// Takes one round trip to all servers at the same time, and returns when a majority has answered.
    ///
    /// - Parameter request: The request.
    /// - Returns: Whether the request was withdrawn, released or not found.
    /// - Throws: ``LockError`` if no majority answers. The request then leaves the queues at the wait limit, and grants
    ///   of a minority expire.
    public func withdraw(_ request: GrantKey) async throws -> WithdrawReply {
        let held = self.requests.withLock { $0.remove(request.id) } != nil
        let needed = self.needed
        let waitsForAll = self.configuration.waitsForAll
        let outcome = await FanOut.run(self.nodes.count) { number, done in
            self.nodes[number].withdraw(request, within: Self.withdrawalLimit, done: done)
        } decide: { (answers: [Result<WithdrawReply, LockError>?]) -> Result<WithdrawReply, LockError>? in
            let replies = answers.compactMap { try? $0?.get() }
            let isComplete = !answers.contains { $0 == nil }
            let released = replies.count { $0 == .released }
            if released >= needed, !waitsForAll { return .success(.released) }
            guard isComplete || (replies.count >= needed && !waitsForAll && (!held || released > 0)) else { return nil }
            guard replies.count >= needed else {
                return .failure(Self.silence(answers, answered: replies.count, needed: needed))
            }
            if released >= needed || (held && released > 0) { return .success(.released) }
            // Grants of a minority were an attempt, not a held lock.
            return .success(replies.contains { $0 != .notFound } ? .withdrawn : .notFound)
        }
        return try outcome.get()
    }

    /// How long a request with an unknown lease may hold a lock on a server that does not answer.
    private static let withdrawalLimit = RedisQuorumConfiguration.defaultRestartGuard

    /// Returns the error for too few replies.
    static func silence<Reply>(
        _ answers: [Result<Reply, LockError>?],
        answered: Int,
        needed: Int
    ) -> LockError {
        for case .failure(let error)? in answers {
            return LockError(
                error.code,
                "only \(answered) of \(answers.count) Redis servers answered, and \(needed) must; \(error.message)"
            ).passing(if: error.isPassing)
        }
        return ScriptReplies.unreadable
    }
}
