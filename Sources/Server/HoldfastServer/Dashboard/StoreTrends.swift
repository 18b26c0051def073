// SPDX-License-Identifier: Apache-2.0

#if Hummingbird
import Holdfast
import HoldfastCore
import HoldfastSystem
import HoldfastViews

/// The state of a store now and in the last hour, in a ring of fixed size.
///
/// A step without a check or a read has no figures, so the page draws a gap. Times are nanoseconds since boot.
struct StoreTrends: Sendable {
    /// The worst figures of one step.
    private struct Step {
        var number: Int64
        /// Whether a check or a read failed.
        var hasFailed = false
        var latency: Duration?
        var holders: Int?
        var waiters: Int?
        var oldestWait: Duration?
    }

    /// The length of a step, which is longer than the longest check with the pause after it.
    private static let step: Duration = .seconds(10)
    private static let capacity: Int64 = 360

    private var ring = [Step?](repeating: nil, count: Int(Self.capacity))
    /// How long the last check took, or why it failed; `nil` if nobody checks the store.
    private(set) var check: Result<Duration, LockError>?

    /// Notes how long it took to acquire and release a lock, or why that failed.
    mutating func add(check: Result<Duration, LockError>, at time: Int64) {
        self.check = check
        self.change(at: time) { step in
            guard case .success(let latency) = check else {
                step.hasFailed = true
                return
            }
            step.latency = max(step.latency ?? .zero, latency)
        }
    }

    /// Notes a read of all locks; one that is not complete has no figures.
    mutating func add(_ snapshot: SurveyFeed.Snapshot, at time: Int64) {
        self.change(at: time) { step in
            guard snapshot.problem == nil else {
                step.hasFailed = true
                return
            }
            guard snapshot.isComplete else { return }
            step.holders = max(step.holders ?? 0, snapshot.overview.holders + snapshot.omitted.holders)
            step.waiters = max(step.waiters ?? 0, snapshot.overview.waiters + snapshot.omitted.waiters)
            step.oldestWait = max(step.oldestWait ?? .zero, snapshot.overview.oldestWait ?? .zero)
        }
    }

    private mutating func change(at time: Int64, _ body: (inout Step) -> Void) {
        let number = time / Self.step.nanoseconds
        var step = self[number] ?? Step(number: number)
        body(&step)
        self.ring[Int(number % Self.capacity)] = step
    }

    private subscript(number: Int64) -> Step? {
        guard number >= 0, let step = self.ring[Int(number % Self.capacity)], step.number == number else { return nil }
        return step
    }

    /// A list for each figure, with the present step last.
    ///
    /// - Parameters:
    ///   - time: The present time.
    ///   - countsLocks: Whether to include the figures that are made from all locks.
    /// - Returns: The lists.
    func json(at time: Int64, countsLocks: Bool) -> JSONValue {
        let last = time / Self.step.nanoseconds
        let steps = (last - Self.capacity + 1...last).map { self[$0] }
        func list(_ figure: (Step) -> JSONValue?) -> JSONValue { .array(steps.map { $0.flatMap(figure) ?? .null }) }
        var members: JSONObject = [
            "step_s": StatusView.seconds(Self.step),
            "failed": list { .bool($0.hasFailed) },
            "latency_s": list { $0.latency.map { .decimal($0.inSeconds, places: 6) } },
        ]
        if countsLocks {
            members["holders"] = list { $0.holders.map { .integer(Int64($0)) } }
            members["waiters"] = list { $0.waiters.map { .integer(Int64($0)) } }
            members["oldest_wait_s"] = list { StatusView.seconds($0.oldestWait) }
        }
        return .object(members)
    }
}
#endif
