// SPDX-License-Identifier: Apache-2.0

import Holdfast
import HoldfastCache
import HoldfastCore
import HoldfastTesting
import Synchronization

/// A gate at which loaders wait until the test opens it.
///
/// Waiters ignore cancellation.
final class Gate: Sendable {
    private struct State {
        var isOpen = false
        var arrivals = 0
        var waiting: [CheckedContinuation<Void, Never>] = []
        var watching: [(count: Int, continuation: CheckedContinuation<Void, Never>)] = []
    }

    private let state = Mutex(State())

    /// The number of arrivals.
    var arrivals: Int { self.state.withLock { $0.arrivals } }

    /// Waits until the gate is open.
    @concurrent
    func pass() async {
        await withCheckedContinuation { continuation in
            let (isOpen, seen) = self.state.withLock { state in
                state.arrivals += 1
                if !state.isOpen { state.waiting.append(continuation) }
                let seen = state.watching.filter { $0.count <= state.arrivals }
                state.watching.removeAll { $0.count <= state.arrivals }
                return (state.isOpen, seen)
            }
            for one in seen { one.continuation.resume() }
            if isOpen { continuation.resume() }
        }
    }

    /// Opens the gate for present and later arrivals.
    func open() {
        let waiting = self.state.withLock { state in
            state.isOpen = true
            defer { state.waiting = [] }
            return state.waiting
        }
        for one in waiting { one.resume() }
    }

    /// Waits for a number of arrivals.
    @concurrent
    func arrived(_ count: Int = 1) async {
        await withCheckedContinuation { continuation in
            let isThere = self.state.withLock { state in
                if state.arrivals >= count { return true }
                state.watching.append((count, continuation))
                return false
            }
            if isThere { continuation.resume() }
        }
    }
}

/// A counter.
final class Counter: Sendable {
    private let number = Mutex(0)

    var value: Int { self.number.withLock { $0 } }

    @discardableResult
    func next() -> Int {
        self.number.withLock { number in
            number += 1
            return number
        }
    }
}

struct Failure: Error, Hashable {
    var number = 0
}

/// Runs a cache with a clock that the test advances.
func withCache<Value: Sendable>(
    of value: Value.Type,
    clock: any LeaseClock = ManualClock(),
    service configuration: CacheServiceConfiguration = CacheServiceConfiguration(),
    options: CacheOptions = CacheOptions(),
    _ body: (Cache<String, Value>) async throws -> Void
) async throws {
    let service = try CacheService(configuration: configuration, clock: clock)
    let cache = try service.cache("test", of: value, keyedBy: String.self) { $0.options = options }
    try await withCacheService(service) { _ in try await body(cache) }
}

/// Runs a cache of strings with a clock that the test advances.
func withCache(
    clock: any LeaseClock = ManualClock(),
    service configuration: CacheServiceConfiguration = CacheServiceConfiguration(),
    options: CacheOptions = CacheOptions(),
    _ body: (Cache<String, String>) async throws -> Void
) async throws {
    try await withCache(of: String.self, clock: clock, service: configuration, options: options, body)
}

/// Waits until other tasks have made a condition true.
///
/// The limit only ends a test that hangs.
func eventually(_ condition: () -> Bool) async -> Bool {
    let end = ContinuousClock.now.advanced(by: .seconds(240))
    while !condition() {
        guard ContinuousClock.now < end else { return false }
        try? await Task.sleep(for: .milliseconds(1))
    }
    return true
}
