// SPDX-License-Identifier: Apache-2.0

package import HoldfastCore
import Synchronization

/// Watches the calls of a lock service, a cache or a cache service, for the verdict on health.
///
/// It has a ``CallTable`` for each kind of call.
package final class CallMonitor: Sendable {
    /// A call in progress that its owner lists itself; times are nanoseconds.
    package struct OpenCall: Sendable {
        fileprivate let start: Int64
        fileprivate let wait: Int64

        package init(start: Int64, wait: Int64) {
            self.start = start
            self.wait = wait
        }
    }

    private struct State {
        var tables: [CallTable] = CallKind.allCases.map(CallTable.init(of:))
        var lastID: UInt64 = 0
    }

    private let now: @Sendable () -> Int64
    private let classify: @Sendable (any Error) -> CallOutcome
    private let state = Mutex(State())

    /// Creates a monitor.
    ///
    /// - Parameters:
    ///   - now: Returns the time in nanoseconds.
    ///   - classify: Returns the outcome of a call that has thrown an error other than a cancellation.
    package init(now: @escaping @Sendable () -> Int64, classify: @escaping @Sendable (any Error) -> CallOutcome) {
        self.now = now
        self.classify = classify
    }

    /// Makes a call, and counts it from its beginning to its end.
    @inline(__always)
    package func counting<Result>(
        _ kind: CallKind,
        on lock: Resource? = nil,
        askedToWait wait: Duration = .zero,
        call: () async throws -> Result
    ) async rethrows -> Result {
        let id = self.begin(kind, on: lock, askedToWait: wait)
        do {
            let result = try await call()
            self.end(kind, id: id, as: .succeeded)
            return result
        } catch {
            self.end(kind, id: id, as: Task.isCancelled ? .left : self.outcome(of: error))
            throw error
        }
    }

    /// Opens a call, and returns its id.
    package func begin(_ kind: CallKind, on lock: Resource? = nil, askedToWait wait: Duration = .zero) -> UInt64 {
        let call = CallTable.Call(start: self.now(), wait: min(wait, Limits.maximumWait).nanoseconds, lock: lock)
        return self.state.withLock { state in
            state.lastID += 1
            state.tables[kind.rawValue].begin(call, as: state.lastID)
            return state.lastID
        }
    }

    /// Ends a call.
    ///
    /// - Returns: Whether it counts as failed; `nil` if it has ended before.
    @discardableResult
    package func end(_ kind: CallKind, id: UInt64, as outcome: CallOutcome) -> Bool? {
        let now = self.now()
        return self.state.withLock { $0.tables[kind.rawValue].end(id, as: outcome, at: now) }
    }

    /// Counts the end of a call that was not opened here, and returns whether it counts as failed.
    @discardableResult
    package func count(_ kind: CallKind, begunAt start: Int64, as outcome: CallOutcome) -> Bool {
        let now = self.now()
        return self.state.withLock {
            $0.tables[kind.rawValue].count(CallTable.Call(start: start), as: outcome, at: now)
        }
    }

    /// Replaces the open calls of a kind that are not opened here, for the next report.
    package func setOpenCalls(_ calls: [OpenCall], of kind: CallKind) {
        let calls = calls.sorted { $0.start < $1.start }.map { CallTable.Call(start: $0.start, wait: $0.wait) }
        self.state.withLock { $0.tables[kind.rawValue].replaceOpenCalls(with: calls) }
    }

    /// Counts an outcome without an open call; it has succeeded unless there is an error.
    package func count(_ kind: CallKind, on lock: Resource? = nil, error: (any Error)?) {
        guard !(error is CancellationError) else { return }
        let outcome = error.map(self.classify) ?? .succeeded
        let call = CallTable.Call(start: self.now(), lock: lock)
        _ = self.state.withLock { $0.tables[kind.rawValue].count(call, as: outcome, at: call.start) }
    }

    /// Returns the outcome of a call that has thrown an error.
    package func outcome(of error: any Error) -> CallOutcome {
        error is CancellationError ? .left : self.classify(error)
    }

    /// Notes that the process shuts down, which is then taken for the reason why callers leave, or have just left.
    package func noteShutdown() {
        self.state.withLock { state in
            for index in state.tables.indices { state.tables[index].forgetDepartures() }
        }
    }

    /// Returns the number of all failures of a kind.
    package func failures(of kind: CallKind) -> Int64 { self.state.withLock { $0.tables[kind.rawValue].failed } }

    /// The kinds that have open calls or recent failures, by the names of ``CallKind``.
    package var recent: [String: RecentCalls] {
        let now = self.now()
        var kinds: [String: RecentCalls] = [:]
        for kind in CallKind.allCases {
            let calls = self.state.withLock { $0.tables[kind.rawValue].report(at: now) }
            if calls.isNotable { kinds[kind.name] = calls }
        }
        return kinds
    }
}
