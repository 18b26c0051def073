// SPDX-License-Identifier: Apache-2.0

import HoldfastCore
import Synchronization

/// Requests for a lock that their owner already holds.
extension Engine {
    /// Re-enters a lock when the other tasks of the owner allow it.
    ///
    /// - Returns: The result, or `nil` if the lock has to be acquired as usual.
    @inline(never)
    func reenter(_ held: LeaseCore, for call: AcquireCall, in context: OwnerContext) async throws -> AcquireResult? {
        guard self.configuration.isReentrant else {
            throw LockError(.deadlock, "\(call.resource) is already held by this owner, and re-entry is disabled")
        }
        if call.mode.isPermit { return nil }
        try held.checkReentry(as: call.mode, of: call.resource)
        var turn: Turn?
        let callers = context.callers(of: call.caller ?? .current, under: held)
        let isOfClosure = callers.allSatisfy(context.isClosure)
        // The closure may await its children before it releases a bare lease, so that lease keeps none of them out.
        if call.options.isScoped || !isOfClosure, held.mode != .shared, held.isValid(at: self.now) {
            let holders = callers.map { Turn.Holder(grant: held.key.id, task: $0) }
            let enclosing = self.enterTurn(of: holders, or: context.turn(in: held))
            defer { if turn == nil, let enclosing { self.runLater { await enclosing.leave() } } }
            guard let lease = try await self.takeTurn(in: held, for: call, inside: enclosing) else {
                return AcquireResult(lease: nil, path: .reentered)
            }
            let holder = call.options.isScoped ? nil : holders[0]
            turn = Turn(lease, inside: enclosing, isOfClosure: isOfClosure, holder: holder)
            if let turn, let holder { self.state.withLock { $0.bareTurns[holder, default: []].append(turn) } }
        }
        if let handle = held.addHandle(as: call.mode, at: self.now) {
            return AcquireResult(lease: held, path: .reentered, handle: handle, turn: turn)
        }
        if let turn { await self.end(turn) }
        // The enclosing scope has ended before this work and has released the lock.
        guard held.isHeld else { return nil }
        try held.checkReentry(as: call.mode, of: call.resource)
        throw self.lossError(of: held)
    }

    /// Enters the innermost turn that the callers have, with or without a closure.
    private func enterTurn(of holders: [Turn.Holder], or scoped: Turn?) -> Turn? {
        let bare = self.state.withLock { state in holders.compactMap { state.bareTurns[$0]?.last } }
        return (bare + [scoped].compactMap(\.self)).max { $0.depth < $1.depth }?.enter()
    }

    /// Waits for the lock of a turn; returns `nil` if another task has it and the call does not wait.
    private func takeTurn(in held: LeaseCore, for call: AcquireCall, inside enclosing: Turn?) async throws -> Lease? {
        // Other children may be inside beside this one, and would wait for each other to leave.
        if let enclosing, !enclosing.isOfClosure {
            try enclosing.lease.core.checkReentry(as: call.mode, of: call.resource)
        }
        let engine = self.turnEngine()
        var request = call
        request.resource = call.resource.appending("reentry-\(held.key.id.reference)-\(enclosing?.depth ?? 0)")
        request.options = LockOptions(waitLimit: call.options.waitLimit, priority: call.options.priority)
        guard !Task.isCancelled else { return try await self.takeFreeTurn(request, from: engine) }
        do {
            return try await engine.acquire(request)
        } catch let error as LockError where error.code == .timeout {
            throw LockError(
                .timeout,
                "\(call.resource) was not free within the wait limit; held by its owner's other task"
            )
        }
    }

    /// Takes a turn for a cancelled task, whose clean-up may need the lock that its owner has, but must not wait.
    private func takeFreeTurn(_ call: AcquireCall, from engine: Engine) async throws -> Lease {
        let request = AcquireCall(resource: call.resource, mode: call.mode, contention: .fail)
        let limit = self.now.advanced(by: Limits.maximumLease)
        let lease = await self.call(for: self.identifiers.requestID(), until: limit) {
            try? await engine.acquire(request)
        } late: { lease in
            await lease?.release()
        }
        guard let lease = lease ?? nil else { throw CancellationError() }
        return lease
    }

    /// Lets the next task of the owner in.
    @inline(never)
    func end(_ turn: Turn) async {
        if let holder = turn.holder {
            self.state.withLock { state in
                let others = state.bareTurns[holder]?.filter { $0 !== turn } ?? []
                state.bareTurns[holder] = others.isEmpty ? nil : others
            }
        }
        await turn.leave()
    }

    /// Returns the engine that keeps the turns, which runs from the first one on as a part of this engine.
    private func turnEngine() -> Engine {
        if let engine = self.state.withLock({ $0.turnEngine }) { return engine }
        var configuration = LockServiceConfiguration()
        configuration.lease = Limits.maximumLease
        configuration.claimTimeout = Limits.maximumLease
        configuration.deadlocks = self.configuration.deadlocks
        configuration.program = self.configuration.program
        let new = Engine(
            store: MemoryStore(clock: self.clock),
            configuration: configuration,
            observer: nil,
            clock: self.clock,
            generator: SplitMix64(seed: self.identifiers.word())
        )
        let engine = self.state.withLock { state in
            state.turnEngine = state.turnEngine ?? new
            return state.turnEngine ?? new
        }
        // A store in memory never refuses, so the engine ends only with this one.
        if engine === new { self.runLater { try? await new.run { _ in true } } }
        return engine
    }
}
