// SPDX-License-Identifier: Apache-2.0

import HoldfastCore

extension Engine {
    /// Returns the outcome of a call of the lock service that has thrown an error.
    @Sendable static func outcome(of error: any Error) -> CallOutcome {
        guard let error = error as? LockError else { return .failed("\(type(of: error))") }
        return error.code == .notRunning ? .neutral : .failed("LockError(\(error.code))", isOutage: error.isPassing)
    }

    /// Opens the request for a lock in ``calls``; `nil` for that of a cache, which counts its own calls.
    @inline(never)
    func beginCounting(_ call: AcquireCall) -> UInt64? {
        guard !call.options.belongsToCache else { return nil }
        let wait = call.waitsForOthers ? Limits.maximumWait : call.options.waitLimit ?? .zero
        return self.calls.begin(.acquisition, on: call.resource, askedToWait: wait)
    }

    /// Returns the outcome of a request for a lock that has thrown an error.
    func outcome(of call: AcquireCall, throwing error: any Error) -> CallOutcome {
        switch (error as? LockError)?.code {
        // A deadlock is an incident, and a request that does not wait expects a busy lock.
        case .deadlock: .neutral
        case .timeout where call.options.isStandby || call.options.waitLimit == .zero: .neutral
        default: error is CancellationError && call.waitsForOthers ? .neutral : self.calls.outcome(of: error)
        }
    }
}

extension LockService {
    /// The kinds of calls that are open or have failed lately, by the names of ``CallKind``.
    package var recentCalls: [String: RecentCalls] { self.engine.calls.recent }

    /// Stops counting callers who leave as failures; see ``CallMonitor/noteShutdown()``.
    package func noteShutdown() { self.engine.calls.noteShutdown() }

    /// The process, as `program[pid]@host`.
    package var processName: String { self.engine.identity.name }
}
