// SPDX-License-Identifier: Apache-2.0

import Holdfast
import HoldfastCore
import Synchronization

/// Keeps an encrypted cache right beside processes that give its keys other names.
///
/// Such processes have no keys yet, have other keys, or are of a version that does not hide names. Neither side can
/// name the entries of the other, but an invalidation of everything reaches both. The encrypted cache makes one:
///
/// - after each change that such a process announces;
/// - when it finds a valid entry with a foreign name in the tier. It looks when it starts, and after changes, because
///   the first load of a key is not announced.
///
/// The looks become rarer and then end while they find nothing.
package final class ForeignEntries: Sendable {
    private static let shortestPause: Duration = .seconds(1)
    private static let longestPause: Duration = .seconds(60)
    /// The number of looks in a row that find nothing before the last one.
    private static let mostQuietLooks = 20
    /// How many pages of keys one look lists, and how many entries of each it reads.
    private static let pagesOfLook = 8
    private static let entriesOfPage = 32

    /// Changes wait for the first look, which would invalidate what they have stored.
    let firstLook = AwaitedFeeds()
    private let quietLooks = Atomic(0)
    private let wakeup = Wakeup()

    init() { self.firstLook.add("") }

    /// Records a change by any process with the names of this one.
    func note(_ change: BusMessage.Change) {
        switch change {
        case .changed, .expired, .invalidated(.tag, _): self.wakeup.wake(.signal)
        case .refreshed, .invalidated, .unknown: break
        }
    }

    /// Follows a change that a process with other names has announced.
    func follow(_ change: BusMessage.Change, in cache: CacheCore) {
        self.quietLooks.store(0, ordering: .relaxed)
        if case .refreshed = change { return self.wakeup.wake(.signal) }
        cache.tierClient?.recovery.begin(.all)
        cache.invalidate(.all, generation: .max, from: .message)
    }

    /// Looks for foreign entries, until the task is cancelled.
    func run(for cache: CacheCore) async {
        await self.look(in: cache)
        self.firstLook.remove("")
        while await !self.wakeup.wait().contains(.cancelled) {
            let quietLooks = self.quietLooks.load(ordering: .relaxed)
            guard quietLooks <= Self.mostQuietLooks else { continue }
            let pause = min(Self.shortestPause * (1 << max(0, quietLooks - 1)), Self.longestPause)
            guard (try? await cache.clock.sleep(for: pause)) != nil else { return }
            await self.look(in: cache)
        }
    }

    private func look(in cache: CacheCore) async {
        guard let tierClient = cache.tierClient, (try? await Self.areThere(in: tierClient)) == true else {
            self.quietLooks.add(1, ordering: .relaxed)
            return
        }
        self.quietLooks.store(0, ordering: .relaxed)
        do {
            try await TierChange(cache, tierClient: tierClient).invalidate([.all])
        } catch {
            tierClient.recovery.requireFlush()
        }
    }

    /// Asks the tier itself, so that a user who may not list keys does not open the circuit breaker.
    private static func areThere(in tierClient: TierClient) async throws -> Bool {
        let tier = tierClient.tier.tier
        let namespace = tierClient.namespace
        let secrets = tierClient.names?.secretIDs ?? []
        var cursor: String?
        for _ in 0..<Self.pagesOfLook {
            let page = try await tier.keys(in: namespace, prefix: "", after: cursor)
            let foreign = page.keys.filter { HiddenNames.secretID(of: $0).map(secrets.contains) != true }
            let sample = Array(foreign.shuffled().prefix(Self.entriesOfPage))
            if !sample.isEmpty {
                let reading = try await tier.read(sample, in: namespace, for: .inspection)
                let verdicts = try await reading.verdicts(on: sample, in: KnownCache(namespace)) {
                    try await tier.marks(of: $0, in: namespace)
                }
                if verdicts.contains(where: { $0.valid != nil }) { return true }
            }
            guard let next = page.next else { break }
            cursor = next
        }
        return false
    }
}
