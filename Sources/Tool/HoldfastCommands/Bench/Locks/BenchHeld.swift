// SPDX-License-Identifier: Apache-2.0

import CHoldfastProcess
import Holdfast
package import HoldfastCore
package import HoldfastSystem

/// Measures the processor time for renewing the leases of held locks.
package struct BenchHeld: Sendable {
    /// The number of tasks that acquire and release the locks.
    private static let tasks = 64
    /// The allowed numbers of locks; each needs about a kilobyte of memory.
    package static let counts = 1...1_000_000

    private let count: Int
    private let seconds: Double

    /// Creates a measurement.
    ///
    /// - Parameters:
    ///   - count: The number of locks.
    ///   - seconds: The duration.
    package init(count: Int, seconds: Double) {
        self.count = count
        self.seconds = seconds
    }

    /// Acquires the locks, waits, and releases them.
    ///
    /// - Parameters:
    ///   - store: The store of the locks.
    ///   - run: A unique name of this run.
    ///   - version: The version of this program.
    /// - Returns: The figures.
    /// - Throws: `LockError` if the store does not work, or `CancellationError`.
    package func measure(on store: any LockStore, run: String, version: String) async throws -> JSONValue {
        let service = try LockService(store: store)
        return try await withThrowingTaskGroup(of: Void.self) { group in
            group.addTask { try await service.run() }
            defer { group.cancelAll() }
            let leases = try await self.acquire(on: service, run: run)
            let (start, cpu) = (BootTime.now, hf_cpu_time())
            try await Task.sleep(for: .nanoseconds(Int64(self.seconds * 1e9)), clock: .continuous)
            let seconds = Double(BootTime.now - start) / 1e9
            let spent = Double(hf_cpu_time() - cpu) / 1e9
            let lost = leases.count { (try? $0.checkValid()) == nil }
            await self.release(leases)
            return .object([
                "peer": .string("holdfast \(store.capabilities.name)"),
                "version": .string(version),
                "workload": .string("held"),
                "leases": .integer(Int64(self.count)),
                "lease_s": .integer(Int64(LockServiceConfiguration().lease.components.seconds)),
                "lost": .integer(Int64(lost)),
                "cpu_s": .decimal(spent, places: 3),
                "secs": .decimal(seconds, places: 3),
                "core_share": .decimal(spent / seconds, places: 4),
            ])
        }
    }

    private func acquire(on service: LockService, run: String) async throws -> [Lease] {
        try await withThrowingTaskGroup(of: [Lease].self) { group in
            for task in 0..<Self.tasks {
                group.addTask {
                    var leases: [Lease] = []
                    for number in stride(from: task, to: self.count, by: Self.tasks) {
                        leases.append(try await service.acquire(Resource("holdfast-bench/\(run)/\(number)")))
                    }
                    return leases
                }
            }
            return try await group.reduce(into: []) { $0 += $1 }
        }
    }

    private func release(_ leases: [Lease]) async {
        await withTaskGroup(of: Void.self) { group in
            for task in 0..<Self.tasks {
                group.addTask {
                    for number in stride(from: task, to: leases.count, by: Self.tasks) {
                        _ = await leases[number].release()
                    }
                }
            }
        }
    }
}
