// SPDX-License-Identifier: Apache-2.0

import HoldfastCore
import Synchronization

extension Engine {
    /// Upgrades a lock from update to exclusive mode.
    ///
    /// Waits until all readers have left, while no new holders are admitted. If the wait ends without success, the lock
    /// is held in update mode again, or lost.
    func upgrade(_ core: LeaseCore, waitingAtMost limit: Duration?) async throws {
        let started = self.now
        let deadline = try Self.deadline(of: limit, from: started)
        guard try self.canUpgrade(core) else { return }
        try Self.beginConversion(of: core)
        defer { core.endConversion() }
        do {
            try await self.becomeExclusive(core, until: deadline)
        } catch {
            await self.endUpgrade(core)
            if limit != .zero { self.acquisitions.fail(on: core.key.resource, with: error, in: self) }
            throw error
        }
        self.observe(.converted(core.grant, waited: started.duration(to: self.now)))
    }

    /// Downgrades a lock at once and admits the waiters that are compatible with the new mode.
    func downgrade(_ core: LeaseCore, to mode: LockMode) async throws {
        let started = self.now
        guard self.capabilities.converts else { throw self.cannotConvert }
        guard core.isValid(at: started) else { throw self.lossError(of: core) }
        if core.mode == mode { return }
        guard mode == .shared || mode == .update, core.mode.covers(mode) else {
            throw LockError(.invalidArgument, "a lock held as \(core.mode) cannot be downgraded to \(mode)")
        }
        try Self.beginConversion(of: core)
        defer { core.endConversion() }
        let span = self.profiler.begin(.store, of: core.key.resource)
        defer { span?.end() }
        switch try await self.store.convert(Conversion(core.key, to: mode)) {
        case .converted(let token): try self.convert(core, to: mode, token: token)
        case .lost: throw self.end(core)
        case .busy, .waiting:
            throw LockError(.storeCorrupted, "the \(self.capabilities.name) store refused to downgrade a lock")
        }
        self.observe(.converted(core.grant, waited: started.duration(to: self.now)))
    }

    private static func beginConversion(of core: LeaseCore) throws {
        guard core.beginConversion() else {
            throw LockError(.upgradeConflict, "another task is changing the mode of this lease on \(core.key.resource)")
        }
    }

    private var cannotConvert: LockError {
        LockError(.unsupported, "the \(self.capabilities.name) store cannot change the mode of a lock")
    }

    /// - Returns: Whether an upgrade is needed.
    private func canUpgrade(_ core: LeaseCore) throws -> Bool {
        guard self.capabilities.converts else { throw self.cannotConvert }
        guard core.isValid(at: self.now) else { throw self.lossError(of: core) }
        switch core.mode {
        case .exclusive: return false
        case .update: return true
        case .shared, .permit:
            // Two readers that both want to write would wait for each other forever (redisson #4796).
            throw LockError(
                .upgradeConflict,
                "only a lock held as update can become exclusive, and \(core.key.resource) is held as \(core.mode); "
                    + "acquire it as update"
            )
        }
    }

    private func becomeExclusive(_ core: LeaseCore, until deadline: Instant?) async throws {
        let holding = Self.holding(in: OwnerContext.current, inherited: self.configuration.inherited)
        let conversion = Conversion(
            core.key,
            to: .exclusive,
            contention: .queue,
            holding: holding.filter { $0 != core.key.id.reference }
        )
        var event: Wakeup?
        var watch = DeadlockWatch(holding: [core.key.id.reference], in: self)
        var span = self.profiler.begin(.store, of: core.key.resource)
        defer {
            span?.end()
            if let event {
                self.stopWaiting(core.key.id)
                core.unwatch(event)
            }
            watch.end()
        }
        // The reason to give up. The store is asked once more first, because the upgrade may have been completed
        // meanwhile.
        var end: LockError?
        while true {
            try Task.checkCancellation()
            switch try await self.store.convert(conversion) {
            case .converted(let token): return try self.convert(core, to: .exclusive, token: token)
            case .lost: throw self.end(core)
            case .busy:
                throw LockError(.storeCorrupted, "the \(self.capabilities.name) store refused to wait for an upgrade")
            case .waiting(let waiting):
                if let end { throw end }
                if event == nil || span == nil {
                    span?.end()
                    span = self.profiler.begin(.otherHolders, of: core.key.resource)
                }
                if event == nil {
                    let new = self.beginWaiting(core.key.id, until: deadline)
                    core.watch(new)
                    event = new
                }
                guard let event else { continue }
                end = try await self.waitForReaders(
                    of: core,
                    after: waiting,
                    event: event,
                    watch: &watch,
                    until: deadline
                )
            }
        }
    }

    /// - Returns: The reason to give up unless the store reports that the upgrade is complete, or `nil` to continue.
    private func waitForReaders(
        of core: LeaseCore,
        after waiting: AcquireReply.Waiting,
        event: Wakeup,
        watch: inout DeadlockWatch,
        until deadline: Instant?
    ) async throws -> LockError? {
        let key = core.key
        let check = self.now.advanced(by: self.checkDelay(after: waiting))
        while true {
            self.setTimer(.wait(key.id), atFirstOf: [check, deadline, watch.next])
            let reasons = await event.wait()
            if reasons.contains(.cancelled) { throw CancellationError() }
            if !reasons.isDisjoint(with: [.lost, .stopped]) { throw self.lossError(of: core) }
            if reasons.contains(.signal) { return nil }
            let now = self.now
            if let deadline, now >= deadline {
                return LockError(
                    .timeout,
                    "the readers of \(key.resource) did not leave within the wait limit; it is held as update",
                    blockers: waiting.blockers
                )
            }
            guard now < check, watch.isDue(at: now) else { return nil }
            let suspect = Suspect(reference: key.id.reference, owner: core.owner, resource: key.resource)
            if let deadlock = await self.findDeadlock(of: suspect, watch: &watch) {
                return self.error(for: deadlock, waitingFor: key.resource)
            }
        }
    }

    /// Returns to update mode, whatever the state of the upgrade.
    private func endUpgrade(_ core: LeaseCore) async {
        var schedule = RetrySchedule(base: .milliseconds(20), cap: .milliseconds(500))
        // The store is asked at least once, so that it learns about the end of the wait. The call is repeated while the
        // lock is held, because an abandoned upgrade would block all other requests.
        repeat {
            do {
                switch try await self.store.convert(Conversion(core.key, to: .update)) {
                case .converted(let token): try? self.convert(core, to: .update, token: token)
                case .lost: _ = self.end(core)
                case .busy, .waiting: break
                }
                return
            } catch {
                self.warn(.cleanUpFailed(core.key.resource, error))
                let pause = self.identifiers.pause(&schedule)
                let event = Wakeup()
                await self.rest(on: event, for: pause)
            }
        } while core.isValid(at: self.now)
    }

    /// Sleeps for the given time, even if the task is cancelled.
    private func rest(on event: Wakeup, for pause: Duration) async {
        let id = self.identifiers.requestID()
        let end = self.now.advanced(by: pause)
        let isRunning = self.state.withLock { state in
            guard state.phase == .running else { return false }
            state.waiting[id] = Waiting(event: event, deadline: end)
            return true
        }
        guard isRunning else { return }
        self.setTimer(.wait(id), at: end)
        _ = await event.waitUncancelled()
        self.stopWaiting(id)
    }

    /// Records the new mode of a lock after the store has confirmed it.
    ///
    /// - Throws: ``LockError`` when the lock was lost before the reply arrived.
    private func convert(_ core: LeaseCore, to mode: LockMode, token: FencingToken) throws {
        guard core.isValid(at: self.now) else { throw self.lossError(of: core) }
        core.converted(to: mode, token)
        self.changeInLocalQueue(core.localKey, to: mode)
    }

    /// Ends a lease that the store no longer knows.
    private func end(_ core: LeaseCore) -> LockError {
        if core.end(.expired) { self.forget(core, because: .expired) }
        return self.lossError(of: core)
    }
}
