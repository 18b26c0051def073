// SPDX-License-Identifier: Apache-2.0

import CHoldfastProcess
import Holdfast
package import HoldfastCore
package import HoldfastSystem

/// Measures an additional holder or waiter of a lock that already has many.
///
/// The requests go directly to the store, because a lock service would renew the leases of the others during the
/// measurement.
package struct CrowdBench: Sendable {
    /// The numbers of other holders and waiters.
    package static let sizes = [10, 100, 1000, 10_000]
    /// The number of concurrent requests while the others join and leave.
    private static let tasks = 256
    /// Long enough for the measurement, and short enough if the process dies and cannot release the locks.
    private static let lease: Duration = .seconds(300)

    /// The time limit for the others to join.
    ///
    /// With some stores, each request takes longer than the one before.
    private static let timeout: Duration = .seconds(60)

    /// The measured cycles.
    private struct Cycles: Sendable {
        var times: [Int64] = []
        var seconds = 0.0
        var cpu = 0.0
        /// The error of the store, if it refused a request.
        var refusal: String?
    }

    private let size: Int
    private let seconds: Double
    private let store: any LockStore
    private let run: String
    private let process: ProcessIdentity

    /// Creates a measurement.
    ///
    /// - Parameters:
    ///   - size: The number of others.
    ///   - seconds: The duration of each of the two measurements.
    ///   - store: The store of the lock.
    package init(size: Int, seconds: Double, on store: any LockStore) {
        var generator = SystemRandomNumberGenerator()
        self.size = size
        self.seconds = seconds
        self.store = store
        self.run = String(generator.next(), radix: 36)
        self.process = .current(instance: generator.next())
    }

    /// Measures an additional holder of a shared lock, and then an additional waiter for an exclusive one.
    ///
    /// - Parameter version: The version of this program.
    /// - Returns: The results, which can contain an error of the store.
    /// - Throws: `CancellationError`, or `LockError` if the store does not work at all.
    package func measure(version: String) async throws -> JSONValue {
        try await withThrowingTaskGroup(of: Void.self) { group in
            group.addTask { try await self.store.run() }
            defer { group.cancelAll() }
            let holding = try await self.hold()
            try Task.checkCancellation()
            let waiting = try await self.wait()
            try Task.checkCancellation()
            return .object(
                [
                    "peer": .string("holdfast \(self.store.capabilities.name)"),
                    "version": .string(version),
                    "workload": .string("crowd"),
                    "size": .integer(Int64(self.size)),
                ] + Self.members(holding, prefix: "")
                    + [
                        "cpu_s": .decimal(holding.cpu + waiting.cpu, places: 3),
                        "secs": .decimal(holding.seconds + waiting.seconds, places: 3),
                    ] + Self.members(waiting, prefix: "queue_")
            )
        }
    }

    private static func members(_ cycles: Cycles, prefix: String) -> JSONObject {
        let sorted = cycles.times.sorted()
        func micros(_ part: Double) -> JSONValue {
            BenchReport.quantile(part, of: sorted).map { .decimal(Double($0) / 1000, places: 1) } ?? .null
        }
        var members: JSONObject = [
            "\(prefix)ops_per_s": .decimal(Double(sorted.count) / max(cycles.seconds, 1e-9), places: 1),
            "\(prefix)p50_us": micros(0.5),
            "\(prefix)p99_us": micros(0.99),
        ]
        if let refusal = cycles.refusal { members["\(prefix)error"] = .string(refusal) }
        return members
    }

    // MARK: - One more

    private func hold() async throws -> Cycles {
        let lock = Resource("holdfast-bench/\(self.run)/held")
        return await self.cycles(beside: self.crowd(on: lock, .shared)) {
            let request = self.request(lock, mode: .shared)
            guard case .granted = try await self.store.acquire(request) else {
                throw LockError(.limitReached, "one more reader was not let in")
            }
            _ = try await self.store.release(request.key)
        }
    }

    private func wait() async throws -> Cycles {
        let lock = Resource("holdfast-bench/\(self.run)/awaited")
        let holder = self.request(lock, mode: .exclusive)
        _ = try await self.store.acquire(holder)
        let cycles = await self.cycles(beside: self.crowd(on: lock, .exclusive)) {
            let request = self.request(lock, mode: .exclusive)
            _ = try await self.store.acquire(request)
            _ = try await self.store.withdraw(request.key)
        }
        _ = try await self.store.release(holder.key)
        return cycles
    }

    private func request(_ lock: Resource, mode: LockMode) -> LockRequest {
        var generator = SystemRandomNumberGenerator()
        return LockRequest(
            id: RequestID(using: &generator),
            resource: lock,
            mode: mode,
            owner: OwnerID(process: self.process, serial: generator.next()),
            lease: Self.lease
        )
    }

    /// The requests of the others; the queue keeps one slot free for the measured request.
    private func crowd(on lock: Resource, _ mode: LockMode) -> [LockRequest] {
        let most = mode == .exclusive ? Limits.maximumWaiters - 1 : .max
        return (0..<min(self.size, most)).map { _ in self.request(lock, mode: mode) }
    }

    /// Sends the requests of the others, repeats the work for the duration, and withdraws the requests.
    private func cycles(
        beside crowd: [LockRequest],
        _ work: @escaping @Sendable () async throws -> Void
    ) async -> Cycles {
        var cycles = Cycles()
        do {
            let deadline = ContinuousClock.now.advanced(by: Self.timeout)
            try await self.each(of: crowd) { request in
                guard ContinuousClock.now < deadline else {
                    throw LockError(.timeout, "\(crowd.count) did not come together within \(Self.timeout.brief)")
                }
                _ = try await self.store.acquire(request)
            }
            // Opens connections and loads scripts.
            try await work()
            let (start, cpu) = (BootTime.now, hf_cpu_time())
            let end = start + Int64(self.seconds * 1e9)
            var before = start
            while before < end, !Task.isCancelled {
                try await work()
                let now = BootTime.now
                cycles.times.append(now - before)
                before = now
            }
            cycles.seconds = Double(before - start) / 1e9
            cycles.cpu = Double(hf_cpu_time() - cpu) / 1e9
        } catch {
            cycles.refusal = "\(error)"
        }
        // The last requests are withdrawn first, so that no lock passes to a request that is withdrawn next. After a
        // signal, the leases expire.
        try? await self.each(of: crowd.reversed()) { _ = try await self.store.withdraw($0.key) }
        return cycles
    }

    /// Does the work for all requests, many of them concurrently.
    private func each(
        of requests: [LockRequest],
        _ work: @escaping @Sendable (LockRequest) async throws -> Void
    ) async throws {
        try await withThrowingTaskGroup(of: Void.self) { group in
            for task in 0..<min(Self.tasks, requests.count) {
                group.addTask {
                    for index in stride(from: task, to: requests.count, by: Self.tasks) {
                        try Task.checkCancellation()
                        try await work(requests[index])
                    }
                }
            }
            try await group.waitForAll()
        }
    }
}
