// SPDX-License-Identifier: Apache-2.0

package import HoldfastCache
import HoldfastConsole
package import HoldfastSystem

/// Measures a cache: threads read and write the keys of a trace, or load new ones.
package struct CacheBench: Sendable {
    /// The measurements of one thread.
    private struct Log: Sendable {
        var operations = 0
        var reads = 0
        var hits = 0
        /// The number of memory allocations, if they are counted.
        var allocations: UInt64 = 0
        /// The durations of some calls in nanoseconds.
        var samples: [UInt32] = []

        /// Records the duration of a call that has just ended.
        mutating func addSample(since began: ContinuousClock.Instant) {
            guard self.samples.count < CacheBench.mostSamples else { return }
            self.samples.append(UInt32(min(began.duration(to: .now) / .nanoseconds(1), 4e9)))
        }
    }

    /// The values of the workloads that call `value(for:)`.
    private struct Product: Sendable, Codable {
        let id: Int
        let name: String
        let price: Int
    }

    /// The workload.
    package let workload: CacheWorkload
    /// The number of threads.
    package let threads: Int
    /// The duration.
    package let seconds: Double
    /// The keys in the order of the requests.
    package let trace: [UInt32]
    /// The capacity in entries.
    package let capacity: Int

    /// One call in this many is timed.
    private static let sampling = 256
    private static let mostSamples = 1 << 16

    /// Creates a measurement.
    package init(
        _ workload: CacheWorkload,
        threads: Int,
        seconds: Double,
        trace: [UInt32],
        capacity: Int
    ) {
        self.workload = workload
        self.threads = threads
        self.seconds = seconds
        self.trace = trace
        self.capacity = capacity
    }

    /// Runs a measurement in memory.
    ///
    /// - Parameter version: The version of the program.
    /// - Returns: A line of JSON.
    /// - Throws: `CacheError` if the capacity is out of its range.
    package func measure(version: String) async throws -> JSONValue {
        if self.workload == .value100 { return try await self.measureValues(version: version) }
        if self.workload == .miss {
            return try await withCacheService { service in
                let cache = try service.cache("bench", configure: self.configure)
                return try await self.measureMisses(of: cache, version: version)
            }
        }
        let cache = try CacheService().cache("bench", of: Int.self, keyedBy: Int.self) { [capacity] in
            $0.capacity = .entries(capacity)
        }
        return try await self.measure(cache, version: version)
    }

    /// Measures ``CacheWorkload/cold`` in a service that runs.
    ///
    /// - Throws: `CacheError` or `CommandFailure` if the store fails, because loads without it would look fast.
    package func measure(in service: CacheService, version: String) async throws -> JSONValue {
        let cache = try service.sharedCache("bench-cold", configure: self.configure)
        _ = try await cache.get(0)
        let figures = try await self.measureMisses(of: cache.memory, version: version)
        let failures = cache.statistics().tierFailures + cache.statistics().unlockedFills
        guard failures == 0 else {
            let cause = service.failures[.tier].map { ": \($0)" } ?? ""
            throw CommandFailure(ExitStatus.unavailable, message: "\(failures) calls of the store have failed\(cause)")
        }
        return figures
    }

    private func configure(_ configuration: inout CacheConfiguration<Int, Product>) {
        configuration.capacity = .entries(self.capacity)
        // Nothing removes the entries from a store.
        configuration.options.timeToLive = .seconds(10)
    }

    private func measureMisses(of cache: Cache<Int, Product>, version: String) async throws -> JSONValue {
        @Sendable func load(_ id: Int) async throws {
            _ = try await cache.value(for: id) { Product(id: id, name: "a small value", price: 2) }
        }
        let first = Int.random(in: 1 << 40..<1 << 49)
        // Opens the connections.
        try await load(first - 1)
        return try await self.measure(version: version) { task, end in
            var log = Log()
            while case let began = ContinuousClock.now, began < end {
                try Task.checkCancellation()
                try await load(first + log.operations * self.threads + task)
                log.addSample(since: began)
                log.operations += 1
            }
            return log
        }
    }

    private func measure(_ memory: Cache<Int, Int>, version: String) async throws -> JSONValue {
        for key in self.trace.lazy.map({ Int($0) }) where memory.cached(key) == nil { try memory.set(key, for: key) }
        return try await self.measure(version: version) { thread, end in
            await Self.onThread { self.work(thread, on: memory, until: end) }
        }
    }

    private func measureValues(version: String) async throws -> JSONValue {
        let service = try CacheService()
        // Twice the room, so that no shard overflows.
        let cache = try service.cache("bench", of: Product.self, keyedBy: String.self) { [capacity] in
            $0.capacity = .entries(2 * capacity)
            $0.options.timeToLive = .seconds(3600)
        }
        let names = (0..<self.capacity).map { "products/catalog/\($0)" }
        for name in names { try cache.set(Product(id: 1, name: name, price: 2), for: name) }
        let trace = self.trace.map { $0 % UInt32(names.count) }
        return try await self.measure(version: version) { task, end in
            var log = Log()
            var index = task * trace.count / self.threads
            while case let began = ContinuousClock.now, began < end {
                for call in 0..<Self.sampling {
                    let name = names[Int(trace[index])]
                    index = index + 1 == trace.count ? 0 : index + 1
                    let product = try await cache.value(for: name) { Product(id: 0, name: name, price: 0) }
                    log.hits += product.id
                    if call == 0 { log.addSample(since: began) }
                }
                log.operations += Self.sampling
            }
            log.reads = log.operations
            return log
        }
    }

    private func measure(
        version: String,
        work: @escaping @Sendable (_ thread: Int, _ end: ContinuousClock.Instant) async throws -> Log
    ) async throws -> JSONValue {
        let start = ContinuousClock.now
        let cpu = Self.processTime
        let logs = try await withThrowingTaskGroup(of: Log.self) { group in
            for thread in 0..<self.threads { group.addTask { try await work(thread, start + .seconds(self.seconds)) } }
            return try await group.reduce(into: []) { $0.append($1) }
        }
        let elapsed = start.duration(to: .now) / .seconds(1)
        let used = Self.processTime - cpu
        let operations = logs.reduce(0) { $0 + $1.operations }
        let reads = logs.reduce(0) { $0 + $1.reads }
        let hits = logs.reduce(0) { $0 + $1.hits }
        let samples = logs.flatMap(\.samples).sorted()
        let quantile = { (part: Double) -> Double in
            samples.isEmpty ? 0 : Double(samples[min(samples.count - 1, Int(Double(samples.count) * part))]) / 1000
        }
        var members: JSONObject = [
            "peer": .string("holdfast"),
            "version": .string(version),
            "workload": .string("\(self.workload.rawValue) t\(self.threads)"),
            "ops_per_s": .decimal(Double(operations) / elapsed, places: 0),
            "p50_us": .decimal(quantile(0.5), places: 2),
            "p99_us": .decimal(quantile(0.99), places: 2),
            "cpu_s": .decimal(used, places: 3),
            "secs": .decimal(elapsed, places: 2),
            "hit_ratio": .decimal(reads == 0 ? 0 : Double(hits) / Double(reads), places: 4),
        ]
        if AllocationCount() != nil, self.workload != .value100, !self.workload.isOfMisses {
            let allocations = logs.reduce(0) { $0 + $1.allocations }
            members["allocations_per_op"] = .decimal(Double(allocations) / Double(max(1, operations)), places: 6)
        }
        return .object(members)
    }

    private func work(_ thread: Int, on memory: Cache<Int, Int>, until end: ContinuousClock.Instant) -> Log {
        var log = Log()
        log.samples.reserveCapacity(Self.mostSamples)
        let counter = AllocationCount()
        let before = counter?.ofThread ?? 0
        var index = thread * self.trace.count / self.threads
        var random = UInt32(truncatingIfNeeded: thread * 7919 + 1)
        while case let began = ContinuousClock.now, began < end {
            for call in 0..<Self.sampling {
                let key = Int(self.trace[index])
                index += 1
                if index == self.trace.count { index = 0 }
                random = random &* 1_664_525 &+ 1_013_904_223
                if self.workload == .r75w25, random >> 30 == 0 {
                    try? memory.set(key, for: key)
                } else {
                    log.reads += 1
                    if memory.cached(key) != nil {
                        log.hits += 1
                    } else if self.workload == .through {
                        try? memory.set(key, for: key)
                    }
                }
                if call == 0 { log.addSample(since: began) }
            }
            log.operations += Self.sampling
        }
        log.allocations = (counter?.ofThread ?? 0) - before
        return log
    }

    /// Runs the work on its own thread, because it computes for seconds and must not block the shared thread pool.
    private static func onThread<Result: Sendable>(_ work: @escaping @Sendable () -> Result) async -> Result {
        await withCheckedContinuation { continuation in
            let body = ThreadBody { continuation.resume(returning: work()) }
            let run: @convention(c) (UnsafeMutableRawPointer?) -> UnsafeMutableRawPointer? = { body in
                if let body { Unmanaged<ThreadBody>.fromOpaque(body).takeRetainedValue().run() }
                return nil
            }
            let argument = Unmanaged.passRetained(body)
            var thread = pthread_t()
            if pthread_create(&thread, nil, run, argument.toOpaque()) == 0 {
                pthread_detach(thread)
            } else {
                // No thread can be created, so this thread runs the work.
                argument.takeRetainedValue().run()
            }
        }
    }

    private static var processTime: Double {
        var time = timespec()
        clock_gettime(CLOCK_PROCESS_CPUTIME_ID, &time)
        return Double(time.tv_sec) + Double(time.tv_nsec) * 1e-9
    }
}

/// The work of a thread.
private final class ThreadBody: Sendable {
    let run: @Sendable () -> Void

    init(_ run: @escaping @Sendable () -> Void) { self.run = run }
}
