// SPDX-License-Identifier: Apache-2.0

import HoldfastCore
import HoldfastTiers
import Synchronization

/// A fault of a ``MemoryCacheTier`` or a ``MemoryCacheBus``.
public enum CacheFault: Sendable, Hashable {
    /// No fault.
    case none
    /// Calls have no effect and throw `CacheError` with code `tierUnavailable`.
    case fail
    /// Calls take effect, but throw the same error, as if their replies were lost.
    case loseReplies
    /// Calls take effect after this delay.
    case delay(Duration)
    /// Calls wait until the fault is changed or their task is cancelled.
    case hang
}

/// Delays or fails calls according to the current fault.
final class FaultGate: Sendable {
    private struct State {
        var fault = CacheFault.none
        var next = 0
        var waiting: [Int: CheckedContinuation<Void, Never>] = [:]
        var cancelled: Set<Int> = []
    }

    private let name: String
    private let clock: any LeaseClock
    private let state = Mutex(State())

    init(_ name: String, clock: any LeaseClock) {
        self.name = name
        self.clock = clock
    }

    var fault: CacheFault {
        get { self.state.withLock { $0.fault } }
        set {
            let waiting = self.state.withLock { state in
                state.fault = newValue
                defer { state.waiting = [:] }
                return state.waiting
            }
            for continuation in waiting.values { continuation.resume() }
        }
    }

    /// Performs a call with the current fault.
    func pass<Value>(_ work: () throws -> Value) async throws -> Value {
        while case .hang = self.fault { try await self.wait() }
        let fault = self.fault
        if case .delay(let time) = fault {
            try await self.clock.sleep(until: self.clock.now.advanced(by: time), tolerance: nil)
        }
        if fault == .fail { throw self.failure }
        let value = try work()
        if fault == .loseReplies { throw self.failure }
        return value
    }

    private var failure: CacheError { CacheError(.tierUnavailable, "\(self.name) fails because the test set a fault") }

    private func wait() async throws {
        let number = self.state.withLock { state in
            state.next += 1
            return state.next
        }
        await withTaskCancellationHandler {
            await withCheckedContinuation { continuation in
                let mayGoOn = self.state.withLock { state in
                    guard case .hang = state.fault, state.cancelled.remove(number) == nil else { return true }
                    state.waiting[number] = continuation
                    return false
                }
                if mayGoOn { continuation.resume() }
            }
        } onCancel: {
            let waiting = self.state.withLock { state in
                let waiting = state.waiting.removeValue(forKey: number)
                if waiting == nil { state.cancelled.insert(number) }
                return waiting
            }
            waiting?.resume()
        }
        self.state.withLock { _ = $0.cancelled.remove(number) }
        try Task.checkCancellation()
    }
}
