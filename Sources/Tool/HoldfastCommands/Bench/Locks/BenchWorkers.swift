// SPDX-License-Identifier: Apache-2.0

import CHoldfastProcess
import Holdfast
package import HoldfastCore
import HoldfastSystem

/// The functions with which workers take and release locks.
package enum BenchCalls: String, Sendable {
    /// `acquire` and `release`.
    case unscoped
    /// `withLock`.
    case scoped
    /// `withLock` without `awaitsRelease`.
    case scopedWithoutWaiting
}

/// The workers of one process.
package struct BenchWorkers: Sendable {
    private let workload: BenchWorkload
    private let run: String
    private let workers: [Int]
    private let calls: BenchCalls

    /// The number of cycles between two checks for cancellation, each of which costs as much as reading a clock.
    private static let cyclesPerCheck = 64

    /// Creates workers.
    ///
    /// - Parameters:
    ///   - workload: The workload.
    ///   - run: A unique name of this run.
    ///   - workers: The numbers of the workers.
    ///   - calls: The functions that the workers call.
    package init(_ workload: BenchWorkload, run: String, workers: [Int], calls: BenchCalls) {
        self.workload = workload
        self.run = run
        self.workers = workers
        self.calls = calls
    }

    /// Runs the workers.
    ///
    /// - Parameters:
    ///   - store: The store of the locks.
    ///   - executor: Where the workers run; `nil` for Swift's thread pool.
    ///   - start: The time to start, in nanoseconds since boot; a time in the past starts at once.
    ///   - seconds: The duration.
    /// - Returns: The logs of the workers, the time at which they started, and their processor time.
    /// - Throws: `LockError` if the store does not work at the start; the logs count later failures.
    package func work(
        on store: any LockStore,
        executor: (any TaskExecutor)?,
        start: Int64,
        seconds: Double
    ) async throws -> (logs: [BenchLog], started: Int64, cpu: Int64) {
        let services = try (0..<(self.workload.isContended ? self.workers.count : 1)).map { _ in
            try LockService(store: store)
        }
        return try await withThrowingTaskGroup(of: Void.self) { group in
            for service in services { group.addTask { try await service.run() } }
            defer { group.cancelAll() }
            try await self.warmUp(services)
            let early = start - BootTime.now
            if early > 0 { try await Task.sleep(for: .nanoseconds(early), clock: .continuous) }
            let (started, cpu) = (BootTime.now, hf_cpu_time())
            let end = max(start, started) + Int64(seconds * 1e9)
            let logs = await withTaskExecutorPreference(executor) {
                await self.logs(services, until: end)
            }
            return (logs, started, hf_cpu_time() - cpu)
        }
    }

    /// Opens connections and loads scripts before the measurement.
    private func warmUp(_ services: [LockService]) async throws {
        for (index, worker) in self.workers.enumerated() {
            let resource = self.workload.resource(of: worker, run: "\(self.run)-warm")
            let mode = self.workload.mode(of: worker, cycle: 0)
            try await services[index % services.count].acquire(resource, mode: mode).release()
        }
    }

    private func logs(_ services: [LockService], until end: Int64) async -> [BenchLog] {
        await withTaskGroup(of: BenchLog.self) { group in
            for (index, worker) in self.workers.enumerated() {
                let service = services[index % services.count]
                group.addTask { await self.log(of: worker, service, until: end) }
            }
            return await group.reduce(into: []) { $0.append($1) }
        }
    }

    private func log(of worker: Int, _ service: LockService, until end: Int64) async -> BenchLog {
        var log = BenchLog(worker: worker)
        let resource = self.workload.resource(of: worker, run: self.run)
        var asked = BootTime.now
        var cycle = 0
        var options = LockOptions()
        options.awaitsRelease = self.calls != .scopedWithoutWaiting
        while asked < end, cycle % Self.cyclesPerCheck != 0 || !Task.isCancelled {
            do {
                let mode = self.workload.mode(of: worker, cycle: cycle)
                cycle += 1
                let hold: Hold
                if self.calls != .unscoped {
                    hold = try await service.withLock(resource, mode: mode, options: options) { try await self.use($0) }
                } else {
                    let lease = try await service.acquire(resource, mode: mode)
                    hold = try await self.use(lease)
                    await lease.release()
                }
                let ended = BootTime.now
                log.add(asked: asked, entered: hold.entered, left: hold.left, ended: ended, mode: hold.mode)
                asked = ended
                // Workers that never wait for a permit would keep their thread, so each yields it.
                if self.workload == .sem16 { await Task.yield() }
            } catch {
                log.fail(error)
                asked = BootTime.now
                await Task.yield()
            }
        }
        return log
    }

    /// When and in which mode a worker has held a lock.
    private struct Hold: Sendable {
        let entered: Int64
        let left: Int64
        let mode: LockMode
    }

    @inline(__always)
    private func use(_ lease: Lease) async throws -> Hold {
        if self.workload == .upgrade { try await lease.upgrade() }
        let entered = BootTime.now
        return Hold(entered: entered, left: self.workload.isContended ? BootTime.now : entered, mode: lease.mode)
    }
}
