// SPDX-License-Identifier: Apache-2.0

package import Holdfast
package import HoldfastCore
import HoldfastTesting
package import Synchronization

/// A memory store whose calls a test can count, delay and replace.
package final class ScriptedStore: ConnectingStore, JobStore {
    package struct Script {
        /// Runs before the call reaches the store; throwing makes the call fail without effect.
        package var beforeAcquire: (@Sendable (LockRequest) async throws -> Void)?
        /// Runs after the call had its effect; throwing loses the reply.
        package var afterAcquire: (@Sendable (LockRequest) async throws -> Void)?
        /// Waits for the connection; throwing means that there is none.
        package var awaitConnection: (@Sendable (Duration) async throws -> Void)?
        package var beforeRenew: (@Sendable ([Renewal]) async throws -> Void)?
        package var afterRenew: (@Sendable ([Renewal]) async throws -> Void)?
        package var beforeRelease: (@Sendable (GrantKey) async throws -> Void)?
        package var beforeConvert: (@Sendable (Conversion) async throws -> Void)?
        package var afterConvert: (@Sendable (Conversion) async throws -> Void)?
        /// Runs before permits of a rate limit are taken.
        package var beforePermits: (@Sendable () async throws -> Void)?
        /// Changes what somebody who looks for deadlocks is told.
        package var rewriteWaits: (@Sendable (OwnerID, [ResourceStatus]) -> [ResourceStatus])?
        /// Runs before a wait is recorded, and before waits are read.
        package var beforeWaits: (@Sendable () async throws -> Void)?
        /// Whether requests wait in order; otherwise all of them barge.
        package var keepsOrder = true
        /// Whether a request keeps the place of its wait in the process, for services that are created afterwards.
        package var backdates = true
        /// To what the lease of a session can grow, for services that are created afterwards.
        package var longestSessionLease: Duration?
        /// Says that locks end with their process, to services that are created afterwards.
        package var sessionLease: Duration?
        /// Runs before the record of a schedule is written; throwing makes the call fail without effect.
        package var beforeJobWrite: (@Sendable () throws -> Void)?
        /// Whether the store keeps records of schedules.
        package var keepsJobs = true
        /// Whether the store claims to be a server.
        package var isOnNetwork = false
        /// The clock of the store.
        package var timeOfDay: (@Sendable () -> Duration)?
        /// Returns the shard of a resource.
        package var server: (@Sendable (Resource) -> Int)?
        /// The error of all reads.
        package var refusal: LockError?
        package var losesSignals = false
        /// Whether withdrawals and looks fail too.
        package var isCutOff = false
        package var calls: [String: Int] = [:]
    }

    package let base: MemoryStore
    package let script = Mutex(Script())
    private let handlers = Mutex<[@Sendable (StoreSignal) -> Void]>([])

    package init(clock: any LeaseClock) { self.base = MemoryStore(clock: clock) }

    /// Another way to the same locks.
    package init(sharing other: ScriptedStore) { self.base = other.base }

    /// Cuts this way off: nothing gets through in either direction, until the test joins it again.
    package func cutOff() {
        self.script.withLock { script in
            let fail: @Sendable () throws -> Void = { throw LockError(.storeUnavailable, "cut off") }
            script.beforeAcquire = { _ in try fail() }
            script.beforeRenew = { _ in try fail() }
            script.beforeRelease = { _ in try fail() }
            script.losesSignals = true
            script.isCutOff = true
        }
    }

    /// Joins it again.
    package func join() {
        self.script.withLock { script in
            (script.beforeAcquire, script.beforeRenew, script.beforeRelease) = (nil, nil, nil)
            (script.losesSignals, script.isCutOff) = (false, false)
        }
    }

    private func checkReached() throws {
        if let refusal = self.script.withLock({ $0.refusal }) { throw refusal }
        if self.script.withLock({ $0.isCutOff }) { throw LockError(.storeUnavailable, "cut off") }
    }

    package var capabilities: StoreCapabilities {
        let script = self.script.withLock { $0 }
        var capabilities = self.base.capabilities
        if !script.backdates {
            capabilities = StoreCapabilities(
                name: capabilities.name,
                scope: capabilities.scope,
                modes: capabilities.modes,
                converts: true,
                showsWaits: true
            )
        }
        if script.isOnNetwork { capabilities.scope = .network }
        capabilities.handsOver = script.keepsOrder
        capabilities.sessionLease = script.sessionLease
        capabilities.longestSessionLease = script.longestSessionLease
        return capabilities
    }

    package func server(of resource: Resource) -> Int { self.script.withLock { $0.server }?(resource) ?? 0 }

    package func count(_ call: String) -> Int { self.script.withLock { $0.calls[call] ?? 0 } }

    /// Says that signals may have been lost.
    package func interrupt() { self.tell(.interrupted) }

    /// Says something of its own to whoever listens.
    package func tell(_ signal: StoreSignal) {
        for handler in self.handlers.withLock({ $0 }) { handler(signal) }
    }

    private func note(_ call: String) -> Script {
        self.script.withLock { script in
            script.calls[call, default: 0] += 1
            return script
        }
    }

    package func acquire(_ request: LockRequest) async throws -> AcquireReply {
        let script = self.note("acquire")
        try await script.beforeAcquire?(request)
        var request = request
        if !script.keepsOrder { request.fairness = .barging }
        if !script.backdates { request.waited = .zero }
        let reply = try await self.base.acquire(request)
        try await script.afterAcquire?(request)
        return reply
    }

    /// Waits as the script says; without a script, the store is connected.
    package func awaitConnection(within limit: Duration) async throws {
        try await self.script.withLock { $0.awaitConnection }?(limit)
    }

    package func renew(_ renewals: [Renewal]) async throws -> [RenewReply] {
        let script = self.note("renew")
        try await script.beforeRenew?(renewals)
        let replies = await self.base.renew(renewals)
        try await script.afterRenew?(renewals)
        return replies
    }

    package func release(_ grant: GrantKey) async throws -> ReleaseReply {
        let script = self.note("release")
        try await script.beforeRelease?(grant)
        return await self.base.release(grant)
    }

    package func withdraw(_ request: GrantKey) async throws -> WithdrawReply {
        _ = self.note("withdraw")
        try self.checkReached()
        return await self.base.withdraw(request)
    }

    package func convert(_ conversion: Conversion) async throws -> ConvertReply {
        let script = self.note("convert")
        try self.checkReached()
        try await script.beforeConvert?(conversion)
        let reply = await self.base.convert(conversion)
        try await script.afterConvert?(conversion)
        return reply
    }

    package func waits(of owner: OwnerID, for resource: Resource) async throws -> [ResourceStatus] {
        let script = self.note("waits")
        try await script.beforeWaits?()
        let found = await self.base.waits(of: owner, for: resource)
        return script.rewriteWaits?(owner, found) ?? found
    }

    package func recordWait(of owner: OwnerID, for resource: Resource) async throws {
        try await self.note("recordWait").beforeWaits?()
    }

    package func revoke(_ resource: Resource) async throws -> RevokeReply { await self.base.revoke(resource) }
    package func forceRelease(_ resource: Resource) async throws -> [Holder] { await self.base.forceRelease(resource) }
    package func status(of resource: Resource) async throws -> ResourceStatus {
        _ = self.note("status")
        try self.checkReached()
        return await self.base.status(of: resource)
    }

    package func survey(_ pattern: ResourcePattern, after cursor: SurveyPage.Cursor?) async throws -> SurveyPage {
        _ = self.note("survey")
        try self.checkReached()
        return await self.base.survey(pattern, after: cursor)
    }

    private func reachJobs() throws {
        guard self.script.withLock({ $0.keepsJobs }) else { throw LockError(.unsupported, "no records of schedules") }
        try self.checkReached()
    }

    package func timeOfDay() async throws -> Duration? { self.script.withLock { $0.timeOfDay }?() }

    package func jobs(named names: [Resource]) async throws -> [Resource: StoredJob] {
        try self.reachJobs()
        return await self.base.jobs(named: names)
    }

    package func write(_ job: StoredJob, under grant: GrantKey, keptFor retention: Duration) async throws -> Bool {
        try self.reachJobs()
        try self.note("write").beforeJobWrite?()
        return await self.base.write(job, under: grant, keptFor: retention)
    }

    package func jobs() async throws -> [Resource: StoredJob] {
        try self.reachJobs()
        return await self.base.jobs()
    }

    package func subscribe(_ handler: @escaping @Sendable (StoreSignal) -> Void) -> SignalSubscription {
        self.handlers.withLock { $0.append(handler) }
        return self.base.subscribe { [weak self] signal in
            if self?.script.withLock({ $0.losesSignals }) != true { handler(signal) }
        }
    }

    package func run() async throws { try await self.base.run() }
}
