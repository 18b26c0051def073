// SPDX-License-Identifier: Apache-2.0

import Holdfast
import HoldfastCache
import HoldfastConsole
package import HoldfastCore
import HoldfastSystem
import Synchronization

/// One worker of the demo: serves requests from a shared cache, whose engine rebuilds a stale value under a lock.
///
/// There is no bus, so a worker learns of the rebuild of another one only when its own copy expires. All workers
/// request the lock then.
package struct DemoWorker: Sendable {
    /// The worker's number.
    package let number: Int
    /// The directory to index.
    package let directory: String
    /// The directory of the cache and the log.
    package let scratch: String
    /// The latest time to end, in nanoseconds since boot.
    package let end: Int64

    /// How long the cache is fresh.
    private static let freshness: Duration = .seconds(1)
    /// The lease, which limits how long a dead worker blocks the others.
    static let lease: Duration = .seconds(1)
    /// The minimum duration of a rebuild, so that it can be seen and interrupted.
    private static let rebuildTime: Duration = .milliseconds(250)
    /// The pause between two requests.
    private static let pause: Duration = .milliseconds(2)
    /// The time between two log entries with the number of requests.
    private static let countInterval: Int64 = 50_000_000

    /// Creates a worker.
    package init(number: Int, directory: String, scratch: String, end: Int64) {
        self.number = number
        self.directory = directory
        self.scratch = scratch
        self.end = end
    }

    /// The arguments that start the program as this worker.
    package var arguments: [String] { ["demo-worker", "\(self.number)", self.directory, self.scratch, "\(self.end)"] }

    /// Reads ``arguments``; `nil` if they are not valid.
    package init?(arguments: some Collection<String>) {
        let words = Array(arguments)
        guard words.count == 5, words[0] == "demo-worker", let number = Int(words[1]), let end = Int64(words[4]) else {
            return nil
        }
        self.init(number: number, directory: words[2], scratch: words[3], end: end)
    }

    private var log: DemoLog { DemoLog(path: "\(self.scratch)/log") }

    private var isOver: Bool { BootTime.now >= self.end || access(Self.endMarker(self.scratch), F_OK) == 0 }

    private static func endMarker(_ scratch: String) -> String { "\(scratch)/end" }

    /// Tells all workers of a run to end before their latest time.
    static func endAll(scratch: String) throws(CommandFailure) {
        guard mkdir(Self.endMarker(scratch), 0o700) != 0, errno != EEXIST else { return }
        throw CommandFailure(ExitStatus.software, message: "cannot end the workers of the demo: \(Errno.text)")
    }

    /// The name of the cache, which is unique for each run, because all runs can share a store.
    static func cache(_ scratch: String) -> String { "demo-\(scratch.split(separator: "/").last ?? "")" }

    /// The lock for rebuilds of the cache in a directory.
    package static func resource(scratch: String) -> Resource {
        Resource(loadOf: DemoTier.key, in: Self.cache(scratch))
    }

    /// Serves requests until the end, with the locks of a store.
    ///
    /// - Throws: ``CommandFailure``, `LockError` or `CacheError`.
    package func run(on store: any LockStore) async throws {
        let leases = DemoLeases(worker: self.number, log: self.log)
        try await withLockService(store: store, observer: leases) { try await self.run(on: $0, leases) }
    }

    /// Serves requests until the end.
    ///
    /// - Parameters:
    ///   - locks: The service with the locks for rebuilds.
    ///   - leases: The observer of `locks`.
    /// - Throws: ``CommandFailure``, `LockError` or `CacheError`.
    private func run(on locks: LockService, _ leases: DemoLeases) async throws {
        let tier = DemoTier(path: "\(self.scratch)/cache") { token, generation, isWritten in
            // If the log cannot be written, the next request fails.
            try? self.write(isWritten ? .wrote : .refused, generation: generation, token: token, value: 0)
            try? self.write(.leave, generation: generation, token: token, value: 0)
        }
        var configuration = CacheServiceConfiguration()
        configuration.revalidationInterval = nil
        let caches = try CacheService(configuration: configuration, tier: tier, locks: locks)
        let cache = try caches.sharedCache(Self.cache(self.scratch), of: String.self, keyedBy: String.self) {
            $0.options.timeToLive = Self.freshness
            $0.options.jitter = 0
            // The demo is only useful if every rebuild has a lock.
            $0.options.lockOutage = .fail
            $0.options.staleIfError = .seconds(60)
            $0.loadLease = Self.lease
            $0.maximumSharedValue = CacheLimits.largestValue
        }
        try await withCacheService(caches) { _ in
            var (requests, counted) = (Int64(0), Int64(0))
            while !self.isOver {
                _ = try await cache.value(for: DemoTier.key) { context in
                    try await self.rebuild(context, tier: tier, leases: leases)
                }
                requests += 1
                let now = BootTime.now
                if now - counted > Self.countInterval {
                    counted = now
                    try self.write(.requests, generation: 0, token: 0, value: requests)
                }
                try await Task.sleep(for: Self.pause, clock: .continuous)
            }
            try self.write(.requests, generation: 0, token: 0, value: requests)
        }
    }

    /// Rebuilds the value and ignores cancellation, so that the fencing token must stop a late write.
    private func rebuild(
        _ context: LoadContext<String>,
        tier: DemoTier,
        leases: DemoLeases
    ) async throws -> String {
        guard !self.isOver else {
            context.skipCaching()
            return context.stale?.value ?? ""
        }
        guard let token = context.fencingToken?.rawValue else {
            throw CommandFailure(ExitStatus.software, message: "a rebuild of the demo has no lock")
        }
        tier.token.store(token, ordering: .relaxed)
        let started = ContinuousClock.now
        let generation = try await tier.content().generation + 1
        try self.write(.begin, generation: generation, token: token, value: leases.end(of: token))
        let text = await DemoIndex.build(of: self.directory) { _, total in
            try? await Task.sleep(for: Self.rebuildTime / max(1, total), clock: .continuous)
        }
        // The rebuild takes this long even if there are few files.
        try? await Task.sleep(until: started.advanced(by: Self.rebuildTime), clock: .continuous)
        return text
    }

    private func write(_ kind: DemoEvent.Kind, generation: Int64, token: UInt64, value: Int64) throws {
        try self.log.append(
            DemoEvent(
                time: BootTime.now,
                worker: self.number,
                kind: kind,
                token: token,
                generation: generation,
                value: value
            )
        )
    }
}
