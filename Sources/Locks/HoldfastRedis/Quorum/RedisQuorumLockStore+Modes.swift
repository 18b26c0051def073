// SPDX-License-Identifier: Apache-2.0

public import HoldfastCore
import HoldfastRedisClient
import Synchronization

extension RedisQuorumLockStore {
    /// The reply of one server to a conversion.
    private enum Vote: Sendable {
        case converted(FencingToken, counts: Bool)
        case blocked(AcquireReply.Waiting, waits: Bool)
        case lost
        /// The server has already received a later conversion.
        case outdated
        case silent(LockError)

        /// Creates a vote from a server's reply; conversions are weighted later.
        init(_ outcome: Result<LockCommands.Converted, LockError>) {
            switch outcome {
            case .success(.outdated): self = .outdated
            case .success(.reply(.converted(let token))): self = .converted(token, counts: false)
            case .success(.reply(.busy(let blockers))):
                let waiting = AcquireReply.Waiting(position: 0, checkAfter: .zero, blockers: blockers)
                self = .blocked(waiting, waits: false)
            case .success(.reply(.waiting(let waiting))): self = .blocked(waiting, waits: true)
            case .success(.reply(.lost)): self = .lost
            case .failure(let error): self = .silent(error)
            }
        }
    }

    private enum Outcome: Sendable {
        case converted([Int: FencingToken])
        case blocked(AcquireReply.Waiting, waits: Bool)
        case lost
        case outdated
        case failed(LockError)
    }

    /// Changes the mode of a held lock; see ``LockStore/convert(_:)``.
    ///
    /// Sends the conversion to all servers at the same time. A downgrade takes one round trip. An upgrade also renews the
    /// lease, and takes two, or three if the new tokens differ.
    ///
    /// A wait to become exclusive ends when a majority has converted the lock. Servers that convert it earlier keep other
    /// requests out until then. A conversion that does not wait and wins no majority is undone.
    ///
    /// - Parameter conversion: The grant and its new mode.
    /// - Returns: Whether the mode has changed, must wait or cannot change, or the lock is lost.
    /// - Throws: ``LockError``; the mode is then unknown unless the message says so.
    public func convert(_ conversion: Conversion) async throws -> ConvertReply {
        if conversion.mode.isPermit { throw Self.noPermits }
        let id = conversion.key.id
        self.requests.withLock { requests in
            requests.update(id) { entry in
                entry.wasConverted = true
                entry.isUpgrading = !entry.request.mode.covers(conversion.mode)
                if !entry.isUpgrading { entry.request.mode = conversion.mode }
            }
        }
        var outcome = await self.ask(conversion)
        for _ in 1..<ConversionCounter.mostAttempts {
            guard case .outdated = outcome else { break }
            outcome = await self.ask(conversion)
        }
        switch outcome {
        case .lost:
            _ = self.requests.withLock { $0.remove(id) }
            return .lost
        case .failed(let error): throw error
        case .outdated: throw ConversionCounter.conflict(conversion.key.resource)
        case .blocked(let waiting, waits: true): return .waiting(waiting)
        case .blocked(let waiting, waits: false):
            self.requests.withLock { $0.update(id) { $0.isUpgrading = false } }
            return .busy(blockers: waiting.blockers)
        case .converted(let given):
            // A downgrade or a repeated conversion keeps the token that a majority knows. A server whose reply came too
            // late to count can have a higher one by now.
            let kept = self.requests.withLock { requests in
                requests[id].flatMap { conversion.mode == .exclusive && $0.request.mode != .exclusive ? nil : $0.token }
            }
            guard let token = kept ?? given.values.max() else { throw ScriptReplies.unreadable }
            let behind = given.filter { $0.value < token }.keys.sorted()
            if !behind.isEmpty, given.count - behind.count < self.needed,
                await !self.lift(conversion.key, to: token, on: behind, knowing: given.count - behind.count)
            {
                throw LockError(
                    .storeUnavailable,
                    "a majority of the Redis servers changed the mode, but no majority confirmed the new fencing token"
                )
            }
            self.requests.withLock { requests in
                requests.update(id) { entry in
                    entry.request.mode = conversion.mode
                    entry.isUpgrading = false
                    entry.token = token
                    entry.nodes.formUnion(given.keys)
                }
            }
            if conversion.mode == .exclusive { try await self.renewAfterUpgrade(conversion.key) }
            return .converted(token)
        }
    }

    /// Gives the rest of the lease to the servers of an upgrade, one of which may have missed the last renewal.
    private func renewAfterUpgrade(_ grant: GrantKey) async throws {
        guard let entry = self.requests.withLock({ $0[grant.id] }) else { return }
        let lease = max(entry.request.lease, ContinuousClock.now.duration(to: entry.validUntil))
        let renewal = Renewal(key: grant, lease: lease, mode: .exclusive, fencingToken: nil)
        guard case .renewed? = try await self.renewUnguarded([renewal]).first else {
            throw LockError(.storeUnavailable, "no majority of the Redis servers confirmed the upgrade")
        }
    }

    private func ask(_ conversion: Conversion) async -> Outcome {
        let (total, needed, waitsForAll) = (self.nodes.count, self.needed, self.configuration.waitsForAll)
        let before = self.requests.withLock { $0[conversion.key.id] }?.request.mode
        let change = self.conversions.next()
        return await FanOut.run(total) { number, done in
            self.nodes[number].convert(conversion, number: change) { outcome in
                if case .success(.outdated(let last)) = outcome { self.conversions.raise(to: last) }
                done(Vote(outcome))
            }
        } decide: { votes -> Outcome? in
            if waitsForAll, votes.contains(where: { $0 == nil }) { return nil }
            return Self.outcome(of: self.weighed(votes), needed: needed)
        } afterwards: { number, vote, outcome in
            switch (outcome, vote) {
            case (.lost, _): break
            case (_, .lost): self.repairGrant(conversion.key.id, on: number)
            case (.blocked(_, waits: false), .converted), (.blocked(_, waits: false), .silent):
                guard let before else { return }
                let back = Conversion(conversion.key, to: before)
                self.nodes[number].convert(back, number: self.conversions.next()) { _ in }
            default: break
            }
        }
    }

    /// Returns the votes, weighted by the current knowledge about the servers' clocks and uptimes, as for an acquire.
    private func weighed(_ votes: [Vote?]) -> [Vote?] {
        let ages = self.ages { if case .converted = votes[$0] { true } else { false } }
        return votes.enumerated().map { number, vote in
            guard case .converted(let token, _) = vote else { return vote }
            let counts = self.counts(number, ages: ages)
            return self.objection(to: number, ages: ages).map { .silent($0) } ?? .converted(token, counts: counts)
        }
    }

    private static func outcome(of votes: [Vote?], needed: Int) -> Outcome? {
        var given: [Int: FencingToken] = [:]
        var blocked: [(waiting: AcquireReply.Waiting, waits: Bool)] = []
        var (counting, lost, missing, outdated) = (0, 0, 0, 0)
        var silence: LockError?
        for (number, vote) in votes.enumerated() {
            switch vote {
            case nil: missing += 1
            case .converted(let token, let counts):
                given[number] = token
                if counts { counting += 1 }
            case .blocked(let waiting, let waits): blocked.append((waiting, waits))
            case .lost: lost += 1
            case .outdated: outdated += 1
            case .silent(let error): silence = silence ?? error
            }
        }
        if counting >= needed { return .converted(given) }
        if lost > votes.count - needed { return .lost }
        if outdated > votes.count - needed { return .outdated }
        // Decide early if the missing votes cannot make a majority for the conversion, and a majority has replied.
        let isBlocked = counting + missing < needed && !blocked.isEmpty && given.count + blocked.count >= needed
        guard missing == 0 || isBlocked else { return nil }
        guard given.count + blocked.count >= needed, !blocked.isEmpty else {
            return .failed(
                LockError(
                    .storeUnavailable,
                    "\(given.count + blocked.count + lost) of \(votes.count) Redis servers can say whether the mode "
                        + "may change, and \(needed) are needed\(silence.map { "; \($0.message)" } ?? "")"
                )
            )
        }
        let holders = StatusMerge.holders(blocked.map(\.waiting.blockers), needed: 1)
        return .blocked(
            AcquireReply.Waiting(
                position: 0,
                checkAfter: blocked.map(\.waiting.checkAfter).min() ?? .zero,
                blockers: holders
            ),
            waits: blocked.contains { $0.waits }
        )
    }
}
