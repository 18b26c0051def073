// SPDX-License-Identifier: Apache-2.0

import HoldfastCore

/// The wait of a holder in update mode for the readers to leave.
struct UpgradeWait {
    private let engine: Engine
    private let core: LeaseCore
    private let deadline: Engine.Instant?
    private let conversion: Conversion
    private let event: Wakeup
    private var deadlocks: DeadlockWatch?
    private var wasSent = false

    /// Begins a wait, which ``token()`` ends.
    init(for core: LeaseCore, until deadline: Engine.Instant?, in engine: Engine) {
        let own = core.key.id.reference
        let holding = Engine.holding(in: OwnerContext.current, inherited: engine.configuration.inherited)
        self.engine = engine
        self.core = core
        self.deadline = deadline
        self.conversion = Conversion(
            core.key,
            to: .exclusive,
            contention: .queue,
            holding: holding.filter { $0 != own }
        )
        self.event = engine.beginWaiting(core.key.id)
    }

    /// Waits until the lock is exclusive in the store, and returns its new token.
    mutating func token() async throws -> FencingToken {
        let resource = self.core.key.resource
        var span = self.engine.profiler.begin(.store, of: resource)
        self.core.watch(self.event)
        defer {
            span?.end()
            self.core.unwatch(self.event)
            self.engine.stopWaiting(self.core.key.id)
            self.deadlocks?.end()
        }
        var reply = try await self.ask()
        if case .waiting = reply {
            span?.end()
            span = self.engine.profiler.begin(.otherHolders, of: resource)
        }
        while case .waiting(let waiting) = reply {
            let failure = try await self.waitForReaders(after: waiting)
            // Also before giving up, because the upgrade may have been completed meanwhile.
            reply = try await self.ask()
            if case .waiting = reply, let failure { throw failure }
        }
        // The store refuses to wait only if it does not have the grant in update mode.
        guard case .converted(let token) = reply else { throw self.engine.end(self.core) }
        return token
    }

    /// Sends the upgrade, and repeats it during an outage.
    private mutating func ask() async throws -> ConvertReply {
        var retry = OutageRetry(since: self.engine.now, until: self.deadline, in: self.engine)
        while true {
            try Task.checkCancellation()
            do {
                if !self.wasSent {
                    // Without an unconfirmed downgrade before it, the upgrade would not get a new token.
                    try await self.engine.sendMode(of: self.core)
                    self.core.doubtMode()
                    self.wasSent = true
                }
                return try await self.engine.store.convert(self.conversion)
            } catch let error as LockError where error.code == .storeUnavailable {
                self.deadlocks.take()?.end()
                guard let pause = retry.nextPause() else { throw error }
                try await self.sleep(untilFirstOf: [self.engine.now.advanced(by: pause)])
            }
        }
    }

    /// - Returns: The reason to give up, or `nil` to continue.
    private mutating func waitForReaders(after waiting: AcquireReply.Waiting) async throws -> LockError? {
        let key = self.core.key
        let now = self.engine.now
        let suspect = Suspect(key: key, owner: self.core.owner, holding: self.conversion.holding, localID: key.id)
        self.deadlocks = self.deadlocks ?? DeadlockWatch(of: suspect, since: now, waking: self.event, in: self.engine)
        try await self.sleep(untilFirstOf: [now.advanced(by: self.engine.checkDelay(after: waiting)), self.deadline])
        guard let deadline = self.deadline, self.engine.now >= deadline else { return self.deadlocks?.verdict }
        return LockError(
            .timeout,
            "the readers of \(key.resource) did not leave within the wait limit; it is held as update",
            blockers: waiting.blockers
        )
    }

    private func sleep(untilFirstOf instants: [Engine.Instant?]) async throws {
        self.engine.setTimer(.wait(self.core.key.id), atFirstOf: instants)
        let reasons = await self.event.wait()
        if reasons.contains(.cancelled) { throw CancellationError() }
        guard reasons.isDisjoint(with: [.lost, .stopped]) else { throw self.engine.lossError(of: self.core) }
    }
}
