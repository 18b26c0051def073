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
        try held.checkReentry(as: call.mode)
        var turn: Turn?
        let callers = context.callers(of: call.caller ?? .current, under: held)
        // The closure itself is never excluded from its children, and may await them before it releases a bare lease.
        let needsTurn = call.options.isScoped || !callers.allSatisfy(context.isClosure)
        if needsTurn, held.mode != .shared, held.isValid(at: self.now) {
            turn = try await self.takeTurn(in: held, for: call, by: callers, inside: context.turns(in: held))
            if turn == nil { return AcquireResult(lease: nil, path: .reentered) }
        }
        if let handle = held.addHandle(as: call.mode, at: self.now) {
            return AcquireResult(lease: held, path: .reentered, handle: handle, turn: turn)
        }
        if let turn { await self.end(turn) }
        // The enclosing scope has ended before this work and has released the lock.
        guard held.isHeld else { return nil }
        try held.checkReentry(as: call.mode)
        throw self.lossError(of: held)
    }

    /// Waits for a turn inside the innermost turn that the callers have.
    ///
    /// - Returns: The turn, or `nil` if another task has it and the call does not wait.
    private func takeTurn(in held: LeaseCore, for call: AcquireCall, by callers: [TaskID], inside scoped: [Turn])
        async throws -> Turn?
    {
        let holders = callers.map { Turn.Holder(grant: held.key.id, task: $0) }
        let bare = self.state.withLock { state in holders.flatMap { state.bareTurns[$0] ?? [] } }
        var enclosing: [Lease] = []
        for outer in (scoped + bare).sorted(by: { $0.enclosing.count > $1.enclosing.count }) where enclosing.isEmpty {
            enclosing = outer.addHolds() ?? []
        }
        var request = call
        request.resource = try call.resource.appending("reentry-\(held.key.id.reference)-\(enclosing.count + 1)")
        request.options = LockOptions(waitLimit: call.options.waitLimit, priority: call.options.priority)
        let lease: Lease?
        do {
            lease = try await self.turnEngine().acquire(request)
        } catch {
            await enclosing.release()
            guard (error as? LockError)?.code == .timeout else { throw error }
            throw LockError(
                .timeout,
                "\(call.resource) was not free within the wait limit; held by its owner's other task"
            )
        }
        guard let lease else {
            await enclosing.release()
            return nil
        }
        let turn = Turn(lease, inside: enclosing, holder: call.options.isScoped ? nil : holders[0])
        if let holder = turn.holder { self.state.withLock { $0.bareTurns[holder, default: []].append(turn) } }
        return turn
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
        for lease in [turn.lease] + turn.enclosing { await lease.release() }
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
