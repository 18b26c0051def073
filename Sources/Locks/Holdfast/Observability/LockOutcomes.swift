// SPDX-License-Identifier: Apache-2.0

import HoldfastCore
import HoldfastSupport
import Synchronization

/// How the calls of one kind end in a lock service: all of them, and those for each lock that has had a failure.
final class LockOutcomes: Sendable {
    private struct State {
        var all = OutcomeCounter()
        var locks: [Resource: OutcomeCounter] = [:]
    }

    private static let maximumLocks = 24

    private let successes = Atomic<Int64>(0)
    private let hasFailures = Atomic(false)
    private let state = Mutex(State())

    func succeed(on resource: Resource) {
        self.successes.wrappingAdd(1, ordering: .relaxed)
        if self.hasFailures.load(ordering: .relaxed) { self.state.withLock { $0.locks[resource]?.succeeded += 1 } }
    }

    /// Counts a failure, unless the caller or the service has ended, or the lock is a cache's, which counts its own calls.
    func fail(on resource: Resource, with error: any Error, in engine: Engine) {
        let code = (error as? LockError)?.code
        guard !(error is CancellationError), code != .notRunning, resource.cachePath == nil else { return }
        let label = code.map { "LockError(\($0))" } ?? "\(type(of: error))"
        let isOutage = (error as? LockError)?.isPassing == true
        self.update(in: engine) { state, now in
            state.all.fail(with: label, isOutage: isOutage, at: now)
            if state.locks[resource] == nil, state.locks.count >= Self.maximumLocks,
                let replaced = state.locks.filter({ $0.value.failed < 3 }).randomElement()
                    ?? state.locks.randomElement()
            {
                state.locks[replaced.key] = nil
            }
            state.locks[resource, default: OutcomeCounter()].fail(with: label, isOutage: isOutage, at: now)
        }
    }

    func recent(in engine: Engine) -> RecentCalls {
        self.update(in: engine) { state, now in
            var calls = state.all.recent(at: now)
            calls.locks = Dictionary(state.locks.map { ($0.key.name, $0.value.recent(at: now)) }) { first, _ in first }
            return calls
        }
    }

    private func update<Result: Sendable>(in engine: Engine, body: (inout State, Int64) -> Result) -> Result {
        let now = engine.origin.duration(to: engine.now).nanoseconds
        return self.state.withLock { state in
            state.all.succeeded = self.successes.load(ordering: .relaxed)
            state.locks = state.locks.filter { $0.value.recent(at: now).failed > 0 }
            let result = body(&state, now)
            self.hasFailures.store(!state.locks.isEmpty, ordering: .relaxed)
            return result
        }
    }
}

extension LockService {
    /// The kinds of calls that have failed lately, by the names of ``CallKind``.
    package var recentCalls: [String: RecentCalls] {
        let engine = self.engine
        let kinds = [
            CallKind.acquisition: engine.acquisitions, .background: engine.backgroundCalls, .leader: engine.terms,
            .rateLimit: engine.rateLimits,
        ]
        return Dictionary(uniqueKeysWithValues: kinds.map { ($0.rawValue, $1.recent(in: engine)) }).filter {
            $1.failed > 0
        }
    }

    /// The process, as `program[pid]@host`.
    package var processName: String { self.engine.identity.name }
}
