// SPDX-License-Identifier: Apache-2.0

package import Holdfast
import Synchronization

/// How the calls of a cache have ended, by their kind.
struct CacheOutcomes: Sendable {
    var loads = OutcomeCounter.ofLoads
    private var reads = OutcomeCounter()
    private var writes = OutcomeCounter()
    private var changes = OutcomeCounter()

    fileprivate mutating func change(_ kind: CallKind, by change: (inout OutcomeCounter) -> Void) {
        switch kind {
        case .load: change(&self.loads)
        case .read: change(&self.reads)
        case .write: change(&self.writes)
        default: change(&self.changes)
        }
    }

    /// Returns the kinds other than loads that have failed lately.
    func recent(at now: Int64) -> [String: RecentCalls] {
        let kinds = [CallKind.read: self.reads, .write: self.writes, .change: self.changes]
        return Dictionary(uniqueKeysWithValues: kinds.map { ($0.rawValue, $1.recent(at: now)) }).filter {
            $1.failed > 0
        }
    }
}

/// What counts the outcomes of its calls: a cache, and the service for its persist drivers.
protocol OutcomeRecorder {
    var clock: CacheClock { get }
    func changeOutcomes(of kind: CallKind, by change: (inout OutcomeCounter) -> Void)
}

extension ErasedCache {
    func changeOutcomes(of kind: CallKind, by change: (inout OutcomeCounter) -> Void) {
        self.counts.withLock { $0.outcomes.change(kind, by: change) }
    }
}

extension CacheService: OutcomeRecorder {
    func changeOutcomes(of kind: CallKind, by change: (inout OutcomeCounter) -> Void) {
        self.storageCalls.withLock { change(&$0) }
    }

    /// Makes a call of a persist driver, and counts how it ends.
    package func countingStorage<Result>(_ call: () async throws -> Result) async rethrows -> Result {
        try await self.counting(.storage, call: call)
    }

    /// The calls of persist drivers, if some have failed lately.
    package var recentStorageCalls: [String: RecentCalls] {
        let calls = self.storageCalls.withLock { $0.recent(at: self.clock.now) }
        return calls.failed > 0 ? [CallKind.storage.rawValue: calls] : [:]
    }
}

extension OutcomeRecorder {
    /// Makes a call, and counts how it ends.
    @inline(__always)
    func counting<Result>(_ kind: CallKind, call: () async throws -> Result) async rethrows -> Result {
        do {
            let result = try await call()
            self.changeOutcomes(of: kind) { $0.succeeded += 1 }
            return result
        } catch {
            if !Task.isCancelled { self.countFailure(of: kind, with: error) }
            throw error
        }
    }

    /// Counts an error, unless it is an answer, or only says that the caller or the service has ended.
    func countFailure(of kind: CallKind, with error: any Error) {
        switch error {
        case is CancellationError, is NotFound, is FunctionFingerprint.Conflict: return
        case let error as CacheError where error.code == .notRunning: return
        default: break
        }
        let label = ErrorLabel.of(error)
        let now = self.clock.now
        self.changeOutcomes(of: kind) { $0.fail(with: label, at: now) }
    }
}
