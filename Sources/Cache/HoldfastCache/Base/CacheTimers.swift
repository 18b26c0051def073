// SPDX-License-Identifier: Apache-2.0

import HeapModule
import Holdfast
import HoldfastCore
import Synchronization

/// Timers for loads and callers, with one sleeping task for all.
final class CacheTimers: Sendable {
    /// Identifies a timer, to cancel it.
    struct ID: Sendable, Hashable {
        fileprivate let number: UInt64
    }

    private struct Alarm: Comparable {
        let time: Int64
        let number: UInt64

        static func < (left: Alarm, right: Alarm) -> Bool { (left.time, left.number) < (right.time, right.number) }
    }

    private struct State {
        var alarms = Heap<Alarm>()
        var actions: [UInt64: @Sendable () -> Void] = [:]
        var nextNumber: UInt64 = 0
        /// Until when the task sleeps; `nil` while it does not.
        var armed: Int64?
        var hasEnded = false
    }

    /// The number of cancelled timers that may stay in the heap.
    private static let slack = 256

    private let clock: CacheClock
    private let state = Mutex(State())
    private let nudge = Wakeup()

    /// Measures the steps of loads, on the same clock.
    let profiler: TimeProfiler

    init(_ clock: CacheClock) {
        self.clock = clock
        self.profiler = TimeProfiler(clock: clock.sleeper)
    }

    /// Calls a closure at a time, or soon if that has passed.
    ///
    /// The closure must not block.
    func schedule(at time: Int64, _ action: @escaping @Sendable () -> Void) -> ID {
        let (id, mustNudge) = self.state.withLock { state in
            let number = state.nextNumber
            state.nextNumber += 1
            guard !state.hasEnded else { return (ID(number: number), false) }
            state.actions[number] = action
            state.alarms.insert(Alarm(time: time, number: number))
            guard let armed = state.armed, time < armed else { return (ID(number: number), false) }
            state.armed = time
            return (ID(number: number), true)
        }
        if mustNudge { self.nudge.wake(.timer) }
        return id
    }

    /// Cancels a timer, unless it has fired.
    func cancel(_ id: ID) {
        self.state.withLock { state in
            guard state.actions.removeValue(forKey: id.number) != nil else { return }
            guard state.alarms.count > 2 * state.actions.count + Self.slack else { return }
            let actions = state.actions
            state.alarms = Heap(state.alarms.unordered.filter { actions[$0.number] != nil })
        }
    }

    /// Drops all timers, which can never fire, with what they refer to.
    func end() {
        _ = self.state.withLock { state in
            defer { (state.actions, state.alarms, state.hasEnded) = ([:], Heap(), true) }
            return state.actions
        }
    }

    /// Runs the timers until the task is cancelled.
    func run() async {
        while !Task.isCancelled {
            let (due, next) = self.state.withLock { state -> ([@Sendable () -> Void], Int64) in
                let now = self.clock.now
                var due: [@Sendable () -> Void] = []
                while let first = state.alarms.min, first.time <= now || state.actions[first.number] == nil {
                    state.alarms.removeMin()
                    if let action = state.actions.removeValue(forKey: first.number) { due.append(action) }
                }
                // The time of a cancelled timer stays, or each short load would wake this task for its timeout.
                let promised = state.armed.flatMap { $0 > now ? $0 : nil }
                state.armed = min(state.alarms.min?.time ?? .max, promised ?? .max)
                return (due, state.armed ?? .max)
            }
            for action in due { action() }
            if due.isEmpty { await self.sleep(until: next) }
        }
    }

    private func sleep(until time: Int64) async {
        guard time < .max else {
            _ = await self.nudge.wait()
            return
        }
        // Longer sleeps are split.
        let end = min(time, self.clock.now.after(.seconds(24 * 60 * 60)))
        _ = await self.nudge.wait(until: self.clock.instant(of: end), on: self.clock.sleeper)
    }

    // MARK: - Waiting

    /// Waits for a wake-up, or until a time, which is the reason `timer`; `nil` for no limit.
    @discardableResult
    func wait(for wakeup: Wakeup, until deadline: Int64?) async -> Wakeup.Reasons {
        let alarm = deadline.map { self.schedule(at: $0) { wakeup.wake(.timer) } }
        defer { if let alarm { self.cancel(alarm) } }
        return await wakeup.wait()
    }

    /// Waits while a condition holds, which is checked after each wake-up, until a time or the task's cancellation.
    func wait(for wakeup: Wakeup, until deadline: Int64, while condition: () -> Bool) async {
        while condition(), self.clock.now < deadline {
            if await self.wait(for: wakeup, until: deadline).contains(.cancelled) { return }
        }
    }
}

extension Wakeup.Reasons {
    /// The work that the task waits for has thrown an error.
    static let failed = Self(rawValue: 1 << 8)
}
