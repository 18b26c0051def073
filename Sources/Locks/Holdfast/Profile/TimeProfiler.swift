// SPDX-License-Identifier: Apache-2.0

package import HoldfastCore
import Synchronization

/// Measures the steps of the operations of one service while profiles of it run.
///
/// Without a profile, the beginning of a step costs one relaxed atomic load, and its end nothing. With one, the profiler
/// keeps the steps in progress, so that a wait that outlasts the profile is counted up to the profile's end.
package final class TimeProfiler: Sendable {
    /// A step in progress.
    package struct Span: Sendable {
        fileprivate let profiler: TimeProfiler
        fileprivate let number: UInt64

        /// Ends the step.
        package func end() { self.profiler.end(self.number) }
    }

    /// The measurements of one profile.
    package struct Recording: Sendable {
        fileprivate let profiler: TimeProfiler
        fileprivate let number: UInt64

        /// Ends the recording, and returns its rows.
        package func finish() -> [TimeProfile.Row] { self.profiler.finish(self.number) }
    }

    private struct OpenStep {
        let step: TimeProfile.Step
        let cache: String?
        /// The number of keys of each group, by which the groups share the time.
        let groups: [String: Int]
        let lock: Resource?
        let start: LeaseInstant
    }

    private struct Window {
        let start: LeaseInstant
        /// The prefixes of the names of locks that are left out.
        let ignored: [String]
        var table = TimeTable()

        mutating func add(_ open: OpenStep, until end: LeaseInstant) {
            if let lock = open.lock, self.ignored.contains(where: { lock.name.utf8.starts(with: $0.utf8) }) { return }
            let duration = max(.zero, max(open.start, self.start).duration(to: end))
            let all = open.groups.values.reduce(0, +)
            for (group, keys) in open.groups {
                self.table.add(.init(cache: open.cache, group: group, step: open.step, duration: duration * keys / all))
            }
        }
    }

    private struct State {
        var lastNumber: UInt64 = 0
        var steps: [UInt64: OpenStep] = [:]
        var windows: [UInt64: Window] = [:]
    }

    /// Whether the current task is within a step that includes all others.
    @TaskLocal package static var isCovered = false

    private let clock: ClockReader
    private let isActive = Atomic(false)
    private let state = Mutex(State())

    /// Creates a profiler without a recording.
    package init(clock: any LeaseClock) { self.clock = ClockReader(clock) }

    // MARK: - Steps

    /// Begins a step of a cache; `nil` while no profile runs.
    ///
    /// - Parameters:
    ///   - step: The step.
    ///   - cache: The name of the cache.
    ///   - groups: Returns the group of each key; called only while a profile runs, and without a lock.
    /// - Returns: The step in progress.
    package func begin(_ step: TimeProfile.Step, of cache: String, groups: () -> [String]) -> Span? {
        guard self.isActive.load(ordering: .relaxed), !Self.isCovered else { return nil }
        let groups = Dictionary(groups().map { ($0, 1) }, uniquingKeysWith: +)
        return self.open(OpenStep(step: step, cache: cache, groups: groups, lock: nil, start: self.clock.now))
    }

    /// Begins a step of a lock; `nil` while no profile runs.
    @inline(__always)
    func begin(_ step: @autoclosure () -> TimeProfile.Step, of lock: @autoclosure () -> Resource) -> Span? {
        self.isActive.load(ordering: .relaxed) ? self.open(step(), of: lock()) : nil
    }

    /// The group of a lock is its name up to the first `/` or `:` after its first character.
    @inline(never)
    private func open(_ step: TimeProfile.Step, of lock: Resource) -> Span? {
        let name = lock.name.unicodeScalars
        let group = String(name[..<(name.dropFirst().firstIndex { $0 == "/" || $0 == ":" } ?? name.endIndex)])
        return self.open(OpenStep(step: step, cache: nil, groups: [group: 1], lock: lock, start: self.clock.now))
    }

    private func open(_ step: OpenStep) -> Span? {
        self.state.withLock { state in
            guard !state.windows.isEmpty else { return nil }
            state.lastNumber += 1
            state.steps[state.lastNumber] = step
            return Span(profiler: self, number: state.lastNumber)
        }
    }

    @inline(never)
    private func end(_ number: UInt64) {
        let now = self.clock.now
        self.state.withLock { state in
            guard let step = state.steps.removeValue(forKey: number) else { return }
            for number in Array(state.windows.keys) { state.windows[number]?.add(step, until: now) }
        }
    }

    // MARK: - Recordings

    /// Begins a recording, which leaves out the locks whose names have one of some prefixes.
    package func record(ignoringLocks ignored: [String] = []) -> Recording {
        let window = Window(start: self.clock.now, ignored: ignored)
        return self.state.withLock { state in
            state.lastNumber += 1
            state.windows[state.lastNumber] = window
            self.isActive.store(true, ordering: .relaxed)
            return Recording(profiler: self, number: state.lastNumber)
        }
    }

    private func finish(_ number: UInt64) -> [TimeProfile.Row] {
        let now = self.clock.now
        var steps: [UInt64: OpenStep] = [:]
        let window = self.state.withLock { state in
            let window = state.windows.removeValue(forKey: number)
            steps = state.steps
            if state.windows.isEmpty {
                state.steps = [:]
                self.isActive.store(false, ordering: .relaxed)
            }
            return window
        }
        guard var window else { return [] }
        for step in steps.values { window.add(step, until: now) }
        return window.table.rows(groups: TimeProfile.maximumGroups)
    }
}
