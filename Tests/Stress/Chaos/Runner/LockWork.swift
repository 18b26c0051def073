// SPDX-License-Identifier: Apache-2.0

import Holdfast
import HoldfastTestSupport
import HoldfastTesting

/// The operations of a worker on one lock; each returns whether the lock was granted.
struct LockWork: Sendable {
    static let defaultLease = Duration.seconds(30)

    let worker: Worker
    let locks: LockService
    let resource: Resource

    func mutex(_ fairness: LockRequest.Fairness) async -> Bool {
        await self.withLock(.exclusive, fairness: fairness) { attempt, _ in try await self.briefly(attempt) }
    }

    func semaphore() async -> Bool {
        await self.withLock(.permit(of: 2)) { attempt, _ in
            try await attempt.keep(for: self.worker.milliseconds(0...20))
        }
    }

    func readWrite() async -> Bool {
        let store = self.locks.capabilities
        let modes = [LockMode.shared, .shared, .shared, .update, .exclusive].filter { store.modes.contains($0.kind) }
        return await self.withLock(modes[self.worker.random(modes.count)]) { attempt, lease in
            try await self.briefly(attempt)
            guard store.converts, lease.mode != .shared else { return }
            if lease.mode == .update {
                try await lease.upgrade(waitingAtMost: self.waitLimit)
                attempt.recordWhileHeld(.converted(.exclusive, lease.fencingToken))
                try await self.briefly(attempt)
            }
            guard self.worker.random(2) == 0 else { return }
            // The store admits readers before the call returns.
            attempt.recordWhileHeld(.converted(.shared, lease.fencingToken))
            try await lease.downgrade()
            try await self.briefly(attempt)
        }
    }

    /// Holds the lock long enough for renewals, and for faults to hit a holder.
    func long() async -> Bool {
        let store = self.locks.capabilities
        let mode: LockMode = store.modes.contains(.shared) && self.worker.random(4) == 0 ? .shared : .exclusive
        return await self.withLock(mode, fairness: store.barges && self.worker.random(2) == 0 ? .barging : .fair) {
            attempt,
            _ in try await attempt.keep(for: self.longHold)
        }
    }

    /// Holds the lock with the default lease, and ends before the first renewal would find a loss.
    func withDefaultLease() async -> Bool {
        // The lock of a killed worker stays for longer than a request may take.
        let options = LockOptions(waitLimit: .seconds(5), lease: Self.defaultLease)
        return await self.attempting(.exclusive) { attempt in
            try await self.locks.withLock(self.resource, options: options) { lease in
                try await attempt.holding(lease) { try await attempt.keep(for: self.worker.milliseconds(0...8000)) }
            }
        }
    }

    /// Runs tasks under a lock of this worker, which read and write under the common lock.
    func fanOut() async -> Bool {
        let job = Resource(escaping: "\(self.resource.name)/\(self.worker.order.name)")
        return await LockWork(worker: self.worker, locks: self.locks, resource: job).withLock(.exclusive) {
            attempt,
            _ in
            await withTaskGroup(of: Void.self) { group in
                // Records the renewals of the outer lock.
                group.addTask { try? await attempt.keep(for: Limits.maximumLease) }
                await withDiscardingTaskGroup { tasks in
                    for _ in 0..<12 { tasks.addTask { _ = await self.readWrite() } }
                }
                group.cancelAll()
            }
        }
    }

    /// Reads, or writes after an upgrade and a function that converts the same lock, sometimes beyond a lease.
    func conversion() async -> Bool {
        guard self.worker.random(2) == 0 else {
            return await self.withLock(.shared) { attempt, _ in try await self.briefly(attempt) }
        }
        return await self.withLock(.update) { attempt, lease in
            try await attempt.keep(for: self.worker.milliseconds(0...200))
            try await lease.upgrade()
            attempt.recordWhileHeld(.converted(.exclusive, lease.fencingToken))
            try await self.locks.withLock(self.resource, mode: .update) { inner in
                try await inner.upgrade()
                try await inner.downgrade()
            }
            try await attempt.keep(for: self.longHold)
        }
    }

    func election() async -> Bool {
        await self.attempting(.exclusive) { attempt in
            try await LeaderElection(self.resource, on: self.locks).withLeadership { term in
                try await attempt.holding(term) { try await attempt.keep(for: self.longHold) }
            }
        }
    }

    /// Adds one to the counter, and ignores the loss of the lock like a careless program.
    func count() async -> Bool {
        await self.withLock(.exclusive) { attempt, lease in
            let counter = FencedCounter(worker: self.worker, attempt: attempt)
            guard let value = try await counter.read(fencedBy: lease.fencingToken) else { return }
            try? await attempt.keep(for: self.worker.milliseconds(0...100))
            try await counter.write(value + 1, fencedBy: lease.fencingToken)
        }
    }

    /// Lets transactions check a short hold, and does not wait for them before the release.
    func fence(by transactions: FencedTransactions) async -> Bool {
        let (tokens, granted) = AsyncStream.makeStream(of: FencingToken.self)
        return await withDiscardingTaskGroup { group in
            defer { granted.finish() }
            group.addTask { for await token in tokens { await transactions.check(token, of: self.resource) } }
            return await self.withLock(.exclusive) { attempt, lease in
                granted.yield(lease.fencingToken)
                try await attempt.keep(for: self.worker.milliseconds(0...30))
            }
        }
    }

    /// Mostly none, so that a request that hangs is not rescued by its limit.
    private var waitLimit: Duration? { self.worker.random(8) == 0 ? self.worker.milliseconds(0...20) : nil }

    private var longHold: Duration { self.worker.milliseconds(self.worker.random(8) == 0 ? 2000...2500 : 0...300) }

    private func briefly(_ attempt: Attempt) async throws {
        try await attempt.keep(for: self.worker.milliseconds(0...2))
    }

    private func withLock(
        _ mode: LockMode,
        fairness: LockRequest.Fairness = .fair,
        _ work: @escaping @Sendable (Attempt, Lease) async throws -> Void
    ) async -> Bool {
        let options = LockOptions(waitLimit: self.waitLimit, fairness: fairness)
        return await self.attempting(mode) { attempt in
            let body: @Sendable (Lease) async throws -> Void = { lease in
                try await attempt.holding(lease) { try await work(attempt, lease) }
            }
            if self.worker.random(10) == 0 {
                _ = try await self.locks.tryWithLock(self.resource, mode: mode, options: options, body)
            } else {
                try await self.locks.withLock(self.resource, mode: mode, options: options, body)
            }
        }
    }

    private func attempting(_ mode: LockMode, _ call: (Attempt) async throws -> Void) async -> Bool {
        let attempt = Attempt(self.resource, mode: mode, of: self.worker)
        do {
            try await call(attempt)
            return await attempt.end(throwing: nil)
        } catch {
            self.worker.examine(error, of: self.resource)
            return await attempt.end(throwing: error)
        }
    }
}
