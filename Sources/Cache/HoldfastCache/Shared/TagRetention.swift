// SPDX-License-Identifier: Apache-2.0

import HoldfastCore
import Synchronization

/// Lets the tier keep the invalidation of a tag for as long as an entry of the cache can live, and no longer.
///
/// That is the longest lifetime that any process has configured or has lately used; they agree on it in a record of the
/// tier. A time that is too short costs loads, and brings no value back.
package final class TagRetention: Sendable {
    private struct State {
        /// The longest lifetime of the entries that this process has written, and when the last such entry ends.
        var written = (lifetime: Duration.zero, end: Int64.zero)
        /// The retention that the record had at the last step.
        var agreed = Duration.zero
        /// Whether a tag was written or invalidated since the last step.
        var hasNews = false
        /// When the tier has something to forget.
        var due = Int64.max
        var pauseEnd = Int64.zero
        var isRunning = false
        var hasFailed = false
    }

    /// Stands for the TTL of a cache that has none, until its entries show one.
    private static let assumedTTL: Duration = .seconds(60 * 60)
    /// The time for the write of an entry.
    private static let margin: Duration = .seconds(1)
    private static let longestPause: Duration = .seconds(15)

    private let namespace: String
    private let tier: any TagTrimmingTier
    private let clock: CacheClock
    private let configured: Duration
    private let maximumCount: Int
    private let state = Mutex(State())

    /// Returns `nil` for a tier that cannot trim; of several shards, the first has the generations.
    init?<Key, Value>(of namespace: String, configuration: CacheConfiguration<Key, Value>, in service: CacheService) {
        guard let tier = service.tier?.traits.servers.first?.trimmer else { return nil }
        let options = configuration.options
        self.namespace = namespace
        self.tier = tier
        self.clock = service.clock
        self.configured =
            (options.timeToLive ?? Self.assumedTTL) + max(options.staleWhileRevalidate, options.staleIfError)
        self.maximumCount = configuration.maximumInvalidatedTags
    }

    /// Records an entry that this process writes.
    func noteWrite(of metadata: EntryMetadata) {
        let lifetime = min(.nanoseconds(metadata.keptFor), CacheLimits.longestLife) + .nanoseconds(metadata.loadTime)
        let now = self.clock.now
        self.state.withLock { state in
            if !metadata.tags.isEmpty || self.tier.trimmingEndsUntaggedEntries { state.hasNews = true }
            if now >= state.written.end { state.written.lifetime = .zero }
            // Much shorter entries must not keep a long lifetime in force.
            guard lifetime * 2 >= state.written.lifetime else { return }
            state.written.lifetime = max(state.written.lifetime, lifetime)
            state.written.end = max(state.written.end, now.after(lifetime + Self.longestPause))
        }
    }

    /// Records that any process has invalidated a tag.
    func noteInvalidation() { self.state.withLock { $0.hasNews = true } }

    private func needed(in state: State) -> Duration {
        let written = self.clock.now < state.written.end ? state.written.lifetime : .zero
        return max(min(self.configured, CacheLimits.longestLife), written) + Self.margin
    }

    /// Whether other processes may forget what entries of this one need.
    private func mustAnnounce(_ state: State) -> Bool { state.hasNews && self.needed(in: state) > state.agreed * 1.1 }

    /// Begins a step in a task of the service, if one is due.
    func sweep(in service: CacheService) {
        let now = self.clock.now
        let isDue = self.state.withLock { state in
            let hasPaused = now >= state.pauseEnd || self.mustAnnounce(state) && !state.hasFailed
            guard !state.isRunning, hasPaused, state.hasNews || now >= state.due else { return false }
            state.isRunning = true
            state.hasNews = false
            return true
        }
        if isDue { service.tasks.add { await self.step(in: service) } }
    }

    /// Tells the other processes of the lifetime of the last entries, because this one ends.
    func finish() async {
        guard self.state.withLock({ $0.isRunning && $0.agreed == .zero || self.mustAnnounce($0) }) else { return }
        _ = try? await self.announce()
    }

    private func step(in service: CacheService) async {
        defer { self.state.withLock { $0.isRunning = false } }
        do {
            let retention = try await self.announce()
            var wait: Duration?
            repeat {
                try Task.checkCancellation()
                wait = try await self.tier.trimTags(
                    in: self.namespace,
                    olderThan: retention,
                    keepingAtMost: self.maximumCount
                )
            } while wait.map({ $0 <= .zero }) == true
            let now = self.clock.now
            self.state.withLock { state in
                state.due = wait.map { now.after($0) } ?? .max
                state.pauseEnd = now.after(min(retention / 16, Self.longestPause))
                state.hasFailed = false
            }
        } catch {
            let hadFailed = self.state.withLock { state in
                state.due = 0
                state.pauseEnd = self.clock.now.after(Self.longestPause)
                defer { state.hasFailed = true }
                return state.hasFailed
            }
            // The calls of the cache report an outage.
            guard !hadFailed, let error = error as? CacheError, !error.isTierOutage else { return }
            service.warn("old invalidated tags of \(self.namespace) stay in the tier for now: \(error.message)")
        }
    }

    private func announce() async throws -> Duration {
        let needed = self.state.withLock { self.needed(in: $0) }
        let agreed = try await Self.agree(on: needed, for: self.namespace, in: self.tier)
        self.state.withLock { $0.agreed = agreed }
        return agreed
    }

    /// Makes the record name at least a retention for at least as long, and returns the retention that applies.
    package static func agree(on needed: Duration, for namespace: String, in tier: any CacheTier) async throws
        -> Duration
    {
        func timeToLive(of retention: Duration) -> Duration {
            min(retention * 2 + Self.longestPause * 4, CacheLimits.markLife)
        }
        let key = "retention/\(namespace)"
        var stored = Duration.zero
        // After a refused write, the next read shows what another process needs.
        for _ in 0..<3 {
            let entry = try await tier.read([key], in: ClaimRecords.namespace, for: .lookup).entries.first ?? .absent
            stored = .milliseconds(UInt32(String(decoding: entry.payload ?? [], as: UTF8.self)) ?? 0)
            if stored >= needed, timeToLive(of: stored) - entry.age >= needed + Self.longestPause * 2 { break }
            let write = TierWrite(
                key: key,
                payload: Array(String(needed.millisecondsRoundedUp).utf8),
                timeToLive: timeToLive(of: needed),
                condition: .version(entry.version)
            )
            // A full server refuses the record, and must still forget tags.
            guard case .refused? = try? await tier.write([write.expendable], in: ClaimRecords.namespace).first else {
                break
            }
        }
        return max(stored, needed)
    }
}
