// SPDX-License-Identifier: Apache-2.0

import HoldfastCore
import HoldfastPostgresClient
import Synchronization

/// Ends the fenced transactions of dead holders for the requests that they block; `abandoned.sql` has the rule.
///
/// With its defaults, PostgreSQL keeps the session of a frozen client for ever, and that of a dead machine for hours.
final class AbandonedFences: Sendable {
    private struct State {
        /// The resources that were looked at lately, so that a crowd of waiters sends one statement.
        var nextLooks: [Resource: ContinuousClock.Instant] = [:]
        var warn: WarningSource.Handler?
    }

    /// No transaction is ended for a younger grant.
    private static let shortestGrace: Duration = .seconds(5)
    private static let lookInterval: Duration = .seconds(1)
    /// How often to look whether a backend has ended, with 20 ms in between.
    private static let looksForEnd = 25

    private let pool: PostgresPool
    private let state = Mutex(State())

    init(in pool: PostgresPool) { self.pool = pool }

    func onWarning(_ handler: @escaping WarningSource.Handler) { self.state.withLock { $0.warn = $0.warn ?? handler } }

    /// Ends the transactions that keep the grants of dead holders, and returns whether there were any.
    func end(of blockers: [Holder], on resource: Resource) async -> Bool {
        // Only a fence keeps a grant that is over.
        guard blockers.contains(where: { $0.remaining == .zero && $0.heldFor ?? .zero >= Self.shortestGrace }),
            self.claimLook(at: resource)
        else { return false }
        let text = PostgresScript.text(PackageResources.abandoned_sql, for: self.pool.settings.schema)
        // After a failure the request goes on waiting, and its error names the transaction.
        let ended = (try? await self.pool.run(PostgresStatement(text, binding: [resource.name]))) ?? []
        for session in ended.map({ $0.parts(between: " ", most: 2) }) {
            guard session.count == 2, let pid = Int32(session[0]) else { continue }
            let transaction = LockReply.transaction(of: "pid \(pid), role \(session[1])")
            self.state.withLock { $0.warn }?("\(self.pool): ended \(transaction) of a former holder of \(resource)")
            await self.waitForEnd(of: pid)
        }
        return !ended.isEmpty
    }

    private func claimLook(at resource: Resource) -> Bool {
        let now = ContinuousClock.now
        return self.state.withLock { state in
            guard state.nextLooks[resource] ?? now <= now else { return false }
            state.nextLooks = state.nextLooks.filter { $0.value > now }
            state.nextLooks[resource] = now + Self.lookInterval
            return true
        }
    }

    /// Lets a backend roll back, so that a request which does not queue gets the lock too.
    private func waitForEnd(of pid: Int32) async {
        for _ in 0..<Self.looksForEnd {
            let left = try? await self.pool.query("SELECT pid::text FROM pg_stat_get_activity(\(pid))")
            guard left?.isEmpty == false else { return }
            try? await Task.sleep(for: .milliseconds(20))
        }
    }
}
