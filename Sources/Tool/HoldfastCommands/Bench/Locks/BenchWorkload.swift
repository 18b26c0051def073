// SPDX-License-Identifier: Apache-2.0

package import HoldfastCore

/// A workload of `holdfast bench` for locks; an operation is to acquire and release a lock.
package enum BenchWorkload: String, Sendable, CaseIterable {
    /// One worker, one lock.
    case seq1
    /// 64 workers, 64 locks, one service.
    case par64
    /// 16 workers, one lock, which they release at once and request again. Each worker has its own service, so that
    /// every hand-over goes through the store.
    case cont16
    /// Like `cont16`, but nine of ten operations share the lock.
    case rwMix16 = "rw_mix16"
    /// Four workers, one lock: each acquires it as `update`, upgrades it to exclusive, and releases it.
    case upgrade
    /// 16 workers, a semaphore of four permits.
    case sem16

    /// The workloads that are measured by default.
    package static let usual: [BenchWorkload] = [.seq1, .par64, .cont16]
    /// The number of permits of `sem16`.
    package static let permits = 4

    /// The number of workers.
    package var workers: Int {
        switch self {
        case .seq1: 1
        case .par64: 64
        case .cont16, .rwMix16, .sem16: 16
        case .upgrade: 4
        }
    }

    /// The mode in which a worker acquires the lock in one of its cycles.
    package func mode(of worker: Int, cycle: Int) -> LockMode {
        switch self {
        case .seq1, .par64, .cont16: .exclusive
        case .rwMix16: (worker + cycle) % 10 == 0 ? .exclusive : .shared
        case .upgrade: .update
        case .sem16: .permit(of: Self.permits)
        }
    }

    /// Whether all workers use the same lock.
    package var isContended: Bool {
        switch self {
        case .seq1, .par64: false
        case .cont16, .rwMix16, .upgrade, .sem16: true
        }
    }

    /// The lock of a worker.
    ///
    /// - Parameters:
    ///   - worker: The number of the worker.
    ///   - run: A unique name of this run.
    /// - Returns: The resource.
    package func resource(of worker: Int, run: String) -> Resource {
        Resource("holdfast-bench/\(run)/\(self.isContended ? "one" : String(worker))")
    }
}
