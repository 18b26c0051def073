// SPDX-License-Identifier: Apache-2.0

import HoldfastCore
import HoldfastSystem
import Synchronization

/// What follows when another server takes over, or the server starts again.
///
/// The new server can lack the latest grants and records, whose holders still work or have acknowledged their messages.
/// All running processes notice the change within about a second. Each one renews its leases at once, which cancels the
/// work whose lock is gone, and writes its recent records of `once` again. Each one also keeps new grants from their
/// callers for ``takeoverTime``, so that the others have done so first.
extension Engine {
    /// How long the grants of a new server are held back.
    static let takeoverTime: Duration = .seconds(3)
    /// The pause before a call is repeated that the store has not answered.
    private static let retryPause: Duration = .milliseconds(200)
    /// For how long the records are tried, and how many at the same time.
    private static let rewriteTime: Duration = .seconds(60)
    private static let rewriteWidth = 256

    func beginTakeover(by server: Int) {
        let end = self.now.advanced(by: Self.takeoverTime)
        self.state.withLock { state in
            state.takeovers[server] = end
            self.hasTakeovers.store(true, ordering: .releasing)
        }
        self.checkLeases()
        self.runLater { await self.rewriteCompletions() }
        self.logSink?.log("the store has another server; new locks wait for \(Self.takeoverTime.brief)", at: .info)
    }

    /// Returns until when a grant must not be used; `nil` if it can be used now.
    @inline(__always)
    func endOfTakeover(for resource: Resource) -> Instant? {
        self.hasTakeovers.load(ordering: .acquiring) ? self.endOfTakeover(by: self.store.server(of: resource)) : nil
    }

    @inline(never)
    private func endOfTakeover(by server: Int) -> Instant? {
        let now = self.now
        return self.state.withLock { state in
            state.takeovers = state.takeovers.filter { now < $0.value }
            self.hasTakeovers.store(!state.takeovers.isEmpty, ordering: .releasing)
            return state.takeovers[server]
        }
    }

    /// Waits until the server of a resource has settled, and returns whether that was necessary.
    @discardableResult
    func awaitTakeover(for resource: Resource) async throws -> Bool {
        guard let end = self.endOfTakeover(for: resource) else { return false }
        try await self.clock.sleep(until: end.clockInstant, tolerance: nil)
        return true
    }

    // MARK: - Leases

    /// Renews all leases now, until the store has answered for each.
    ///
    /// After a lost connection, that also makes the store find its new server.
    func checkLeases() {
        let number = self.state.withLock { state in
            state.leaseCheck += 1
            return state.leaseCheck
        }
        self.runLater {
            let cores = self.state.withLock { Array($0.leases.values) }
            let servers = Dictionary(grouping: cores) { self.store.server(of: $0.key.resource) }
            await withDiscardingTaskGroup { group in
                for cores in servers.values { group.addTask { await self.check(cores[...], as: number) } }
            }
        }
    }

    /// The regular renewals go on meanwhile, and report the errors.
    private func check(_ cores: ArraySlice<LeaseCore>, as number: Int) async {
        var open = cores
        while !open.isEmpty, !Task.isCancelled, self.state.withLock({ $0.leaseCheck == number }) {
            let batch = Array(open.prefix(Limits.maximumRenewalBatch)).filter { $0.isHeld && $0.loss == nil }
            open = open.dropFirst(Limits.maximumRenewalBatch)
            guard !batch.isEmpty else { continue }
            let sentAt = self.now
            let replies = (try? await self.renewInStore(batch)) ?? batch.map { _ in .unknown }
            for (core, reply) in zip(batch, replies) {
                if reply == .unknown {
                    open.append(core)
                } else {
                    self.renewalEnded(core, reply: reply, sentAt: sentAt)
                }
            }
            if replies.contains(.unknown) { await self.pauseBeforeRetry() }
        }
    }

    private func pauseBeforeRetry() async {
        try? await self.clock.sleep(until: self.now.advanced(by: Self.retryPause).clockInstant, tolerance: nil)
    }

    // MARK: - Records

    private func rewriteCompletions() async {
        let start = self.now
        var open = self.state.withLock { $0.completions.newestFirst(at: start) }[...]
        while !open.isEmpty, !Task.isCancelled {
            let batch = open.prefix(Self.rewriteWidth)
            open = open.dropFirst(Self.rewriteWidth)
            let failures = await withTaskGroup(of: RewriteFailure?.self) { group in
                for entry in batch { group.addTask { await self.rewrite(entry) } }
                return await group.reduce(into: [RewriteFailure]()) { if let failure = $1 { $0.append(failure) } }
            }
            guard let failure = failures.first else { continue }
            open += failures.map(\.entry)
            guard start.duration(to: self.now) < Self.rewriteTime else {
                let message =
                    "the new server of the store may lack \(open.count) records of once, whose work can run again"
                self.log?.log(message, at: .error, fields: [LockNames.error: ErrorText.forLog(failure.error)])
                return
            }
            await self.pauseBeforeRetry()
        }
    }

    private struct RewriteFailure {
        let entry: RecentCompletions.Entry
        let error: any Error
    }

    private func rewrite(_ entry: RecentCompletions.Entry) async -> RewriteFailure? {
        let rest = self.now.duration(to: entry.expiresAt)
        guard rest >= self.capabilities.minimumLease else { return nil }
        do {
            try await CompletionRecord(named: entry.resource, retention: rest, in: self).write(.done)
            return nil
        } catch {
            return RewriteFailure(entry: entry, error: error)
        }
    }
}
