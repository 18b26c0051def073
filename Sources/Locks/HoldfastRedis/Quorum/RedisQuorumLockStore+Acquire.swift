// SPDX-License-Identifier: Apache-2.0

public import HoldfastCore
import HoldfastRedisClient
import HoldfastSystem
import NIOCore
import Synchronization

extension RedisQuorumLockStore {
    private typealias Vote = AcquireVoteCount.Vote

    /// Acquires a lock or queues the request; see ``LockStore/acquire(_:)``.
    ///
    /// Sends the request to all servers at the same time. This usually takes one round trip, and a second one if their
    /// tokens differ. The call returns when a majority has decided, and handles the remaining replies in the
    /// background. An attempt that wins no majority is undone on all servers, including those that did not reply, and
    /// keeps its positions in the queues. If the votes are split among several requests, one that does not wait is repeated
    /// until it has the lock or another one has.
    ///
    /// - Parameter request: The request.
    /// - Returns: Whether the lock is granted, busy, or waited for.
    /// - Throws: ``LockError``, with code ``LockError/Code/storeUnavailable`` if no majority answers. Grants of a
    ///   minority are then undone, or expire.
    public func acquire(_ request: LockRequest) async throws -> AcquireReply {
        try self.check(request)
        let sent = ContinuousClock.now
        switch try await self.attempt(request) {
        case .decided(let reply): return reply
        case .split(let waiting):
            let splits = self.requests.withLock { $0.split(request.id, took: sent.duration(to: .now)) }
            guard request.contention == .queue, request.waitLimit != .zero else {
                return try await self.settleSplit(of: request, at: waiting, roundTrip: splits.longest)
            }
            // A random pause lets one of the requests win.
            var waiting = waiting
            waiting.checkAfter = .microseconds(
                Int64.random(in: 500...(2000 << min(splits.earlier, Self.longestBackoff)))
            )
            if let limit = request.waitLimit, limit - sent.duration(to: .now) < Self.lastCall {
                // Only a signal makes the caller ask again after its wait limit. It then asks with a limit of zero.
                await self.pause(for: min(waiting.checkAfter, .milliseconds(10)))
                self.handlers.emit(.granted(request.id))
            }
            return .waiting(waiting)
        }
    }

    /// The result of one vote on a request.
    private enum Attempt {
        case decided(AcquireReply)
        /// No request is known to have a majority. The attempt is being undone, and leaves the request in the queues.
        case split(AcquireReply.Waiting)
    }

    private func attempt(_ request: LockRequest) async throws -> Attempt {
        let sent = ContinuousClock.now
        let known = self.requests.withLock { requests in
            _ = requests.takeHint(request.id)
            return requests[request.id].flatMap { $0.validUntil > sent ? $0 : nil }
        }
        let minimum = self.clocks.withLock { $0.minimumToken(at: sent, within: self.configuration.restartGuard) }
        let outcome = await self.ask(
            known == nil ? request : request.barging,
            isHeld: known != nil,
            minimumToken: minimum
        )
        switch outcome {
        case .granted(let given):
            let token = try await self.agree(request, given: given, held: known?.token)
            let end = sent.advanced(by: request.lease)
            self.clocks.withLock { $0.took(sent.duration(to: .now)) }
            let held = self.requests.withLock {
                $0.enter(request, token: token, on: Set(given.keys), at: sent, until: end)
            }
            return .decided(.granted(held))
        case .finished:
            self.requests.withLock { $0.forget(request.id) }
            return .decided(.finished)
        case .failed(let error): throw error
        case .blocked(let waiting, let isSplit):
            if isSplit, known == nil || request.contention == .queue { return .split(waiting) }
            return .decided(request.contention == .queue ? .waiting(waiting) : .busy(blockers: waiting.blockers))
        }
    }

    // MARK: - Split votes

    /// Repeats a request that does not wait until it has the lock, or another request has.
    private func settleSplit(
        of request: LockRequest,
        at waiting: AcquireReply.Waiting,
        roundTrip: Duration
    ) async throws -> AcquireReply {
        let reply: AcquireReply
        do {
            reply = try await self.repeatSplit(of: request.queuedBriefly, at: waiting, roundTrip: roundTrip)
        } catch {
            if request.contention == .fail { _ = try? await self.withdraw(request.key) }
            throw error
        }
        guard request.contention == .fail, case .waiting(let last) = reply else { return reply }
        _ = try? await self.withdraw(request.key)
        return .busy(blockers: last.blockers)
    }

    private func repeatSplit(
        of request: LockRequest,
        at waiting: AcquireReply.Waiting,
        roundTrip: Duration
    ) async throws -> AcquireReply {
        let timeout = self.configuration.servers.map(\.timeout).max() ?? RedisConfiguration.defaultTimeout
        var split = SplitVote(reference: request.id.reference, timeout: timeout)
        var (waiting, roundTrip) = (waiting, roundTrip)
        while true {
            switch split.next(against: waiting.blockers, roundTrip: roundTrip) {
            case .retry(let range):
                await self.pause(for: range.lowerBound + (range.upperBound - range.lowerBound) * .random(in: 0.0...1))
            case .held: return .waiting(waiting)
            case .undecided:
                throw LockError(
                    .storeUnavailable,
                    "no request has won a majority of the Redis servers for \(request.resource); try again"
                )
            }
            let sent = ContinuousClock.now
            switch try await self.attempt(request) {
            case .decided(let reply): return reply
            // Only a lock delay refuses a barging request for a time without a holder.
            case .split(let next) where next.blockers.isEmpty && next.checkAfter > .zero: return .waiting(next)
            case .split(let next): waiting = next
            }
            roundTrip = sent.duration(to: .now)
        }
    }

    /// Sleeps without regard to cancellation, like every call of a store.
    private func pause(for duration: Duration) async {
        try? await self.loop.scheduleTask(in: .nanoseconds(duration.nanoseconds)) {}.futureResult.get()
    }

    /// The rest of a wait limit within which the next check after a split vote may come too late.
    private static let lastCall: Duration = .milliseconds(100)
    /// How often the pause after a split vote doubles, up to 64 ms.
    private static let longestBackoff = 5

    private func check(_ request: LockRequest) throws(LockError) {
        if request.mode.isPermit { throw Self.noPermits }
        // A server that restarts without its data loses lock delays too.
        try self.check(lease: request.lease + request.lockDelay)
        try self.capabilities.check(request)
    }

    /// Checks that a lease is not longer than the restart guard.
    func check(lease: Duration) throws(LockError) {
        guard let time = self.configuration.restartGuard, lease > time else { return }
        throw LockError(
            .invalidArgument,
            """
            a lease (with its lock delay) of \(lease.brief) is longer than the restart guard of \(time.brief); \
            raise guard= in the store's URL
            """
        )
    }

    static let noPermits = LockError(
        .unsupported,
        """
        a majority of Redis servers has no semaphores, because n permits on each server would admit more than n \
        holders; use \(StoreKind.with(.semaphores).names)
        """
    )

    // MARK: - Voting

    private func ask(
        _ request: LockRequest,
        isHeld: Bool,
        minimumToken: Int64
    ) async -> AcquireVoteCount.Outcome {
        let waitsForAll = self.configuration.waitsForAll
        // Read this state before sending any request. Replies can lead to a decision, and change the state, while other
        // requests are still being sent.
        let (undoing, attempt) = self.requests.withLock { ($0.unready(request.id), $0.next(request, at: .now)) }
        return await FanOut.run(self.nodes.count) {
            (number, done: @escaping @Sendable (AcquireVoteCount.Vote) -> Void) in
            guard !undoing.contains(number) else { return done(.undoing) }
            self.nodes[number].acquire(request, attempt: attempt, minimumToken: minimumToken) { done(Vote($0)) }
        } decide: { votes -> AcquireVoteCount.Outcome? in
            if waitsForAll, votes.contains(where: { $0 == nil }) { return nil }
            return AcquireVoteCount.outcome(of: self.weighed(votes), young: isHeld ? [] : self.youngServers)
        } onDecision: { votes, outcome in
            // A held lock stays held while a majority is unreachable for a moment.
            guard !isHeld, !outcome.isGranted else { return }
            let open = AcquireVoteCount.mayHold(votes, unasked: undoing)
            self.requests.withLock { $0.undo(request.id, on: open) }
        } afterwards: { number, vote, outcome in
            // A request that has the lock or has ended no longer waits for a foreign holder there.
            if outcome.isOver { self.nodes[number].foreignLocks.forget(request.key) }
            if case .silent = vote { self.requests.withLock { $0.doubt(request.id, on: number) } }
            if outcome.isGranted {
                // A late grant still means that one more server holds the lock for the request.
                let ages = self.ages { $0 == number }
                guard case .granted = self.weighed(vote, of: number, ages: ages) else { return }
                self.requests.withLock { $0.update(request.id) { $0.nodes.insert(number) } }
            } else if !isHeld {
                switch vote {
                case .granted, .discounted, .silent:
                    self.giveUp(outcome.isSplit ? request.queuedBriefly : request, attempt: attempt, on: number)
                // The server was recorded if it had not replied at the time of the decision.
                case .blocked, .finished: self.requests.withLock { $0.undone(request.id, on: number) }
                // The previous attempt records when it has been undone.
                case .undoing: break
                }
            }
        }
    }

    private var youngServers: Set<Int> {
        let ages = self.nodes.map(\.age)
        return Set(ages.indices.filter { ages[$0] != nil && !self.counts($0, ages: ages) })
    }

    /// Returns the votes, weighted by the current knowledge about the servers' clocks and uptimes.
    ///
    /// Both are compared with those of the other servers, and the first server that replies may be the only one with a
    /// connection.
    private func weighed(_ votes: [Vote?]) -> [Vote?] {
        let ages = self.ages { if case .granted = votes[$0] { true } else { false } }
        return votes.enumerated().map { number, vote in vote.map { self.weighed($0, of: number, ages: ages) } }
    }

    private func weighed(_ vote: Vote, of number: Int, ages: [ServerUptime?]) -> Vote {
        guard case .granted(let token, _) = vote else { return vote }
        return self.objection(to: number, ages: ages).map { .discounted($0) }
            ?? .granted(token, counts: self.counts(number, ages: ages))
    }

    /// Undoes an attempt on one server; the request stays in the queue unless it has ended.
    private func giveUp(_ request: LockRequest, attempt: Int, on number: Int) {
        let node = self.nodes[number]
        let done = { @Sendable in self.requests.withLock { $0.undone(request.id, on: number) } }
        if request.contention == .queue, !self.requests.withLock({ $0.isOver(request.id) }) {
            // The grant has taken the request out of the server's queue, so it returns to the position of its arrival.
            var request = request
            request.waited = self.requests.withLock { $0.waited(request.id, at: .now) } ?? request.waited
            node.yield(request, attempt: attempt, done: done)
        } else {
            node.withdraw(request.key, within: request.lease) { _ in done() }
        }
    }

    // MARK: - Tokens

    /// Ensures that a majority knows the highest of several tokens, so that all later ones are higher.
    ///
    /// A held grant keeps its token, because a server whose reply came too late to count can have a higher one.
    private func agree(
        _ request: LockRequest,
        given: [Int: FencingToken],
        held: FencingToken?
    ) async throws -> FencingToken {
        guard let token = held ?? given.values.max() else { throw ScriptReplies.unreadable }
        let behind = given.filter { $0.value < token }.keys.sorted()
        guard !behind.isEmpty, given.count - behind.count < self.needed else { return token }
        let isKnown = await self.lift(request.key, to: token, on: behind, knowing: given.count - behind.count)
        guard !isKnown, held == nil else { return token }
        // Include servers that have not replied yet: the command to undo the attempt follows the request.
        let attempt = self.requests.withLock { requests in
            requests.undo(request.id, on: Set(self.nodes.indices))
            return requests.attempt(of: request.id)
        }
        for number in self.nodes.indices { self.giveUp(request, attempt: attempt, on: number) }
        throw LockError(
            .storeUnavailable,
            "a majority of the Redis servers granted the lock, but no majority confirmed its fencing token; try again"
        )
    }

    /// Tells servers about a higher token.
    ///
    /// - Parameters:
    ///   - grant: The grant with the token.
    ///   - token: The token.
    ///   - behind: The servers that have a lower token.
    ///   - knowing: How many servers have the token already.
    /// - Returns: Whether a majority has the token.
    func lift(_ grant: GrantKey, to token: FencingToken, on behind: [Int], knowing: Int) async -> Bool {
        let needed = self.needed
        return await FanOut.run(behind.count) { index, done in
            let node = self.nodes[behind[index]]
            node.run(node.commands.lift(grant, to: token)) { done((try? $0.get()) ?? false) }
        } decide: { (answers: [Bool?]) -> Bool? in
            let knowing = knowing + answers.count { $0 == true }
            if knowing >= needed { return true }
            return knowing + answers.count { $0 == nil } < needed ? false : nil
        }
    }
}

extension AcquireVoteCount.Vote {
    /// Creates a vote from a server's reply; grants are weighted later.
    fileprivate init(_ outcome: Result<AcquireReply, LockError>) {
        switch outcome {
        case .success(.granted(let token)): self = .granted(token, counts: false)
        case .success(.waiting(let waiting)): self = .blocked(waiting)
        case .success(.busy(let blockers)):
            self = .blocked(AcquireReply.Waiting(position: 0, checkAfter: .zero, blockers: blockers))
        case .success(.finished): self = .finished
        case .failure(let error): self = .silent(error)
        }
    }
}

extension AcquireVoteCount.Outcome {
    /// Whether a majority granted the lock.
    var isGranted: Bool { if case .granted = self { true } else { false } }

    /// Whether no request is known to have a majority.
    var isSplit: Bool { if case .blocked(_, isSplit: true) = self { true } else { false } }

    /// Whether the request no longer waits.
    var isOver: Bool {
        switch self {
        case .granted, .finished: true
        case .blocked, .failed: false
        }
    }
}

extension LockRequest {
    /// The request in a form that waits behind no other waiter, and keeps none out.
    var barging: LockRequest {
        var request = self
        request.fairness = .barging
        return request
    }

    /// A request that does not wait, in a form that can be undone and sent again after a split vote.
    ///
    /// Such requests must not refuse each other, or a free lock could go to nobody.
    fileprivate var queuedBriefly: LockRequest {
        guard self.contention == .fail || self.waitLimit == .zero else { return self }
        var request = self.barging
        request.contention = .queue
        request.waitLimit = .zero
        return request
    }
}
