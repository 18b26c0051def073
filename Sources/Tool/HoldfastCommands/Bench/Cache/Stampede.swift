// SPDX-License-Identifier: Apache-2.0

import CHoldfastProcess
package import Holdfast
package import HoldfastCache
import HoldfastCore
package import HoldfastSystem
import Synchronization

/// The workload `stampede`: many getters in several processes request one key that takes a while to load.
///
/// Without an expiry, all getters send one request at the same moment. With an expiry, they repeat their requests for
/// this time while the entry expires again and again. This type is the part of one process.
package struct Stampede: Sendable {
    /// The pause of a getter between two requests.
    package static let gap: Duration = .milliseconds(5)

    /// The number of getters.
    package var getters: Int
    /// How long a load takes.
    package var loadTime: Duration
    /// How long the getters repeat their requests; `nil` for one request each.
    package var expiry: Duration?
    /// How long an entry is fresh.
    package var timeToLive: Duration
    /// The key, which no other run uses.
    package var run: String

    /// Creates a run.
    package init(getters: Int, loadTime: Duration, expiry: Duration?, timeToLive: Duration, run: String) {
        self.getters = getters
        self.loadTime = loadTime
        self.expiry = expiry
        self.timeToLive = timeToLive
        self.run = run
    }

    /// The measurements of one process.
    package struct Log: Sendable {
        /// The number of loads.
        package var loads: Int64 = 0
        /// The number of failed calls.
        package var failures: Int64 = 0
        /// The processor time in nanoseconds.
        package var processorTime: Int64 = 0
        /// The duration of each call in nanoseconds.
        package var times: [Int64] = []

        /// Creates an empty log.
        package init() {}

        /// Reads a log from its ``words``.
        package init?(words: [Int64]) {
            guard words.count >= 3 else { return nil }
            (self.loads, self.failures, self.processorTime) = (words[0], words[1], words[2])
            self.times = Array(words.dropFirst(3))
        }

        /// The log as numbers.
        package var words: [Int64] { [self.loads, self.failures, self.processorTime] + self.times }

        /// Adds the log of another process.
        package mutating func add(_ other: Log) {
            self.loads += other.loads
            self.failures += other.failures
            self.processorTime += other.processorTime
            self.times += other.times
        }
    }

    /// Runs the getters.
    ///
    /// - Parameters:
    ///   - tier: The tier of the entries.
    ///   - bus: The bus, if the store has one.
    ///   - locks: The locks of loads; `nil` if the tier keeps them.
    ///   - start: The time to start, in nanoseconds since boot.
    /// - Returns: The measurements.
    /// - Throws: `LockError` or `CacheError` if the store does not work.
    package func work(tier: any CacheTier, bus: (any CacheBus)?, locks: LockService?, start: Int64) async throws -> Log
    {
        let caches = try CacheService(tier: tier, bus: bus, locks: locks)
        let cache = try caches.sharedCache("bench", of: String.self, keyedBy: String.self) {
            $0.options.timeToLive = self.timeToLive
            if self.expiry != nil { $0.options.staleWhileRevalidate = self.timeToLive * 10 }
        }
        return try await withCacheService(caches) { _ in
            // Open the connections before the start.
            _ = try await cache.get("warm up")
            try await locks?.acquire(Resource(escaping: "cache/bench/\(self.run)-warm"), lease: .seconds(5)).release()
            while bus != nil, !caches.isListening, BootTime.now < start {
                try await Task.sleep(for: .milliseconds(1))
            }
            // The entry is not removed, because other processes can still need it; it expires.
            return try await self.get(from: cache, start)
        }
    }

    /// The counters that all getters share.
    private final class Counts: Sendable {
        let loads = Atomic<Int64>(0)
        let failures = Atomic<Int64>(0)

        init() {}
    }

    private func get(from cache: SharedCache<String, String>, _ start: Int64) async throws -> Log {
        let counts = Counts()
        let processorTime = hf_cpu_time()
        var log = Log()
        try await withThrowingTaskGroup(of: [Int64].self) { group in
            for _ in 0..<self.getters {
                group.addTask { try await self.ask(cache, from: start, counts: counts) }
            }
            for try await times in group { log.times += times }
        }
        log.loads = counts.loads.load(ordering: .relaxed)
        log.failures = counts.failures.load(ordering: .relaxed)
        log.processorTime = hf_cpu_time() - processorTime
        return log
    }

    /// Runs one getter.
    ///
    /// - Returns: The duration of each call in nanoseconds.
    private func ask(_ cache: SharedCache<String, String>, from start: Int64, counts: Counts) async throws -> [Int64] {
        let end = start + (self.expiry ?? .zero).nanoseconds
        var times: [Int64] = []
        try await Task.sleep(for: .nanoseconds(max(0, start - BootTime.now)))
        repeat {
            if !times.isEmpty { try await Task.sleep(for: Self.gap) }
            let began = BootTime.now
            do {
                _ = try await cache.value(for: self.run) {
                    counts.loads.add(1, ordering: .relaxed)
                    try await Task.sleep(for: self.loadTime)
                    return String(UInt64.random(in: 0...UInt64.max), radix: 16)
                }
            } catch is CancellationError {
                throw CancellationError()
            } catch {
                counts.failures.add(1, ordering: .relaxed)
            }
            times.append(BootTime.now - began)
        } while BootTime.now < end
        return times
    }

    /// The results as a line of JSON.
    package func json(_ log: Log, processes: Int, version: String) -> JSONValue {
        let times = log.times.sorted()
        func quantile(_ part: Double) -> JSONValue {
            let index = min(times.count - 1, Int(Double(times.count) * part))
            return .decimal(times.isEmpty ? 0 : Double(times[index]) / 1000, places: 1)
        }
        let seconds = Double((self.expiry ?? .nanoseconds(times.last ?? 1)).nanoseconds) * 1e-9
        let mode = self.expiry == nil ? "cold" : "expiry"
        var members: JSONObject = [
            "peer": .string("holdfast"),
            "version": .string(version),
            "workload": .string("stampede \(mode) n\(self.getters) p\(processes)"),
            "loads": .integer(log.loads),
            "ops_per_s": .decimal(Double(times.count) / seconds, places: 1),
            "p50_us": quantile(0.5),
            "p99_us": quantile(0.99),
            "max_us": quantile(1),
            "cpu_s": .decimal(Double(log.processorTime) * 1e-9, places: 3),
        ]
        if log.failures > 0 { members["failures"] = .integer(log.failures) }
        return .object(members)
    }
}
