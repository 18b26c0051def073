// SPDX-License-Identifier: Apache-2.0

import HoldfastCore
import Synchronization

extension Engine {
    /// The pause before a store that did not answer is told the mode of a lock again.
    private static let confirmationPause: Duration = .milliseconds(250)
    /// How often a conversion looks whether the call before it has ended.
    private static let changePause: Duration = .milliseconds(5)

    /// Upgrades a lock from update to exclusive mode.
    ///
    /// Waits until all readers have left, while no new holders are admitted. If the wait ends without success, the lock
    /// is held in update mode again, or lost.
    func upgrade(_ lease: Lease, waitingAtMost limit: Duration?) async throws {
        let started = self.now
        guard let turn = lease.turn?.lease, turn.mode == .update else {
            return try await self.upgradeInStore(lease, since: started, waitingAtMost: limit)
        }
        // The readers among the owner's other tasks have to leave too.
        try await turn.upgrade(waitingAtMost: limit)
        do {
            try await self.upgradeInStore(lease, since: started, waitingAtMost: limit)
        } catch {
            try? await turn.downgrade(to: .update)
            throw error
        }
    }

    private func upgradeInStore(_ lease: Lease, since started: Instant, waitingAtMost limit: Duration?) async throws {
        let core = lease.core
        let deadline = try Self.deadline(of: limit, from: started)
        try self.checkConversion(of: lease)
        if core.joinExclusive(lease.handle) { return }
        guard try await self.begin(.upgrade, of: core) else { throw core.conflict }
        defer { self.endChange(of: core) }
        guard core.mode.covers(.update) else {
            // Two readers that both want to write would wait for each other forever (redisson #4796).
            throw LockError(
                .upgradeConflict,
                "only a lock held as update can become exclusive, and \(core.key.resource) is held as \(core.mode); "
                    + "acquire it as update"
            )
        }
        let id = self.calls.begin(.acquisition, on: core.key.resource, askedToWait: limit ?? .zero)
        var outcome = CallOutcome.succeeded
        defer { self.calls.end(.acquisition, id: id, as: outcome) }
        do {
            var wait = UpgradeWait(for: core, until: deadline, in: self)
            let token = try await wait.token()
            // A new server can lack readers that still work.
            try await self.awaitTakeover(for: core.key.resource)
            try lease.checkValid()
            core.confirm(.exclusive, token: token, upgrader: lease.handle)
            self.changeInLocalQueue(core)
        } catch {
            // An abandoned upgrade would block all other requests. A store that does not answer is told later.
            if (error as? LockError)?.code != .storeUnavailable {
                await self.cleanUpMode(of: core, by: self.sendMode)
            }
            outcome = limit == .zero ? .neutral : self.calls.outcome(of: error)
            throw error
        }
        self.observe(.converted(core.grant, waited: started.duration(to: self.now)))
    }

    /// Tells the store the mode of a lock where no caller would learn of a failure, and reports that.
    func cleanUpMode(of core: LeaseCore, by send: (LeaseCore) async throws -> Void) async {
        do {
            try await send(core)
        } catch {
            if core.loss == nil { self.warn(.cleanUpFailed(core.key.resource, error)) }
        }
    }

    /// Downgrades a handle at once, and its lock as far as the other handles allow.
    func downgrade(_ lease: Lease, to mode: LockMode) async throws {
        let core = lease.core
        let started = self.now
        try self.checkConversion(of: lease)
        guard self.capabilities.modes.contains(mode.kind) else {
            throw LockError(.unsupported, "the \(self.capabilities.name) store does not grant \(mode) locks")
        }
        try core.downgrade(lease.handle, to: mode)
        if let turn = lease.turn?.lease, turn.mode.covers(mode) { try await turn.downgrade(to: mode) }
        guard self.weaken(core) || core.isModeUnconfirmed else { return }
        let span = self.profiler.begin(.store, of: core.key.resource)
        defer { span?.end() }
        try await self.confirmMode(of: core)
        try lease.checkValid()
        self.observe(.converted(core.grant, waited: started.duration(to: self.now)))
    }

    /// Applies the downgrades of handles in this process.
    ///
    /// - Returns: Whether the mode has changed, so that the store has to be told.
    func weaken(_ core: LeaseCore) -> Bool {
        guard core.weaken() else { return false }
        self.changeInLocalQueue(core)
        return true
    }

    private func checkConversion(of lease: Lease) throws {
        guard self.capabilities.converts else {
            throw LockError(.unsupported, "the \(self.capabilities.name) store cannot change the mode of a lock")
        }
        try lease.checkValid()
        if lease.hold.hasEnded { throw LockError(.lost, "this lease on \(lease.resource) was released") }
    }

    // MARK: - The mode in the store

    /// Tells the store the mode of a lock if it may have another one, and repeats that in the background if it fails.
    func confirmMode(of core: LeaseCore) async throws {
        guard core.isModeUnconfirmed, try await self.begin(.confirmation, of: core) else { return }
        defer { self.endChange(of: core) }
        try await self.sendMode(of: core)
    }

    func confirmModeLater(of core: LeaseCore, after pause: Duration) {
        self.setTimer(.mode(core.key.id), at: self.now.advanced(by: pause))
    }

    /// The step of ``confirmMode(of:)`` for a caller that has begun a change.
    func sendMode(of core: LeaseCore) async throws {
        guard let conversion = core.confirmation else { return }
        switch try await self.store.convert(conversion) {
        case .converted(let token): core.confirm(conversion.mode, token: token)
        // The store refuses a weaker mode only if it has a still weaker one.
        case .lost, .busy, .waiting: throw self.end(core)
        }
    }

    /// Begins a change, after a confirmation that is in progress.
    ///
    /// - Returns: Whether it has begun; it does not during an upgrade.
    private func begin(_ change: LeaseCore.Change, of core: LeaseCore) async throws -> Bool {
        while let other = core.begin(change) {
            if other == .upgrade { return false }
            guard await self.pauseUncancelled(for: Self.changePause) else { throw self.lossError(of: core) }
        }
        return true
    }

    private func endChange(of core: LeaseCore) {
        core.endChange()
        if core.isModeUnconfirmed { self.confirmModeLater(of: core, after: Self.confirmationPause) }
    }

    /// Ends a lease that the store no longer knows.
    func end(_ core: LeaseCore) -> LockError {
        if core.end(.expired) { self.forget(core, because: .expired) }
        return self.lossError(of: core)
    }
}
