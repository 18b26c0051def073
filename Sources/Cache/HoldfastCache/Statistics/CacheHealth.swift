// SPDX-License-Identifier: Apache-2.0

import HoldfastCore
import Synchronization

/// A part of a cache service that can stop working, and is tried again until it works.
public struct CachePart: Sendable, Hashable, CustomStringConvertible {
    /// The name in metrics and logs.
    public let description: String
    /// What is wrong while the part fails, without names of servers or keys.
    package let symptom: String

    /// The shared tier, or one of its servers: it does not respond, or has refused a call in the last 10 s.
    public static let tier = CachePart(description: "tier", symptom: "calls of the shared tier fail")
    /// The lock store, if caches take locks: it does not respond, or has refused a request in the last 10 s.
    public static let locks = CachePart(description: "locks", symptom: "values are loaded or written without locks")
    /// The bus: messages do not arrive, or cannot be sent.
    public static let bus = CachePart(
        description: "bus",
        symptom: "messages of other processes do not arrive, or cannot be sent to them"
    )
    /// Removals and invalidations: some have failed, and have not reached the tier since.
    public static let invalidation = CachePart(
        description: "invalidation",
        symptom: "removals have not reached the shared tier"
    )
    /// A journal: it cannot be written, or has changes that this program cannot read.
    public static let journal = CachePart(description: "journal", symptom: "a journal cannot be written or read")
    /// Write-behind: the source fails, or dead letters wait for a decision.
    public static let writer = CachePart(description: "writer", symptom: "changes have not reached the source")
    /// Reports to operators: their requests cannot be read from the tier, or the answers cannot be written.
    public static let reports = CachePart(description: "reports", symptom: "operators get no reports")
    /// A change feed: it cannot read its changes, cannot watch one of its tables, or is more than 10 s behind.
    public static let feed = CachePart(description: "feed", symptom: "a change feed fails, so entries can be outdated")

    /// All parts.
    public static let all: [CachePart] = [.tier, .bus, .invalidation, .journal, .writer, .reports, .feed, .locks]
}

/// The event that a part of a cache service has stopped working, or works again.
public struct CacheHealthChange: Sendable {
    /// The part.
    public let part: CachePart
    /// Why it does not work; `nil` when it works again.
    public let error: (any Error)?
}

extension CacheService {
    /// The parts that do not work now, each with a reason.
    public var failures: [CachePart: any Error] {
        var failures: [CachePart: any Error] = [:]
        for cache in self.caches { failures.merge(cache.failures) { first, _ in first } }
        failures[.tier] = self.tier?.error
        failures[.locks] = self.locks?.error
        failures[.bus] = self.bus?.error
        failures[.feed] = self.state.withLock { $0.feeds }.values.compactMap(\.failure).first
        failures[.reports] = self.responder?.error
        return failures
    }

    /// The parts that have stopped working; while the service starts, a bus that is only slow to connect has not.
    var reportedFailures: [CachePart: any Error] {
        let isStarting = self.clock.now < self.state.withLock { $0.endOfStart }
        let awaitsBus = isStarting && self.bus?.isConnecting == true
        return self.failures.filter { !awaitsBus || $0.key != .bus }
    }

    /// Tells the observer which parts have stopped working or work again.
    func reportHealth() {
        guard self.observer != nil || self.failureLog != nil else { return }
        let failures = self.reportedFailures
        let before = self.state.withLock { state in
            defer { state.failing = Set(failures.keys) }
            return state.failing
        }
        for part in CachePart.all where before.contains(part) != (failures[part] != nil) {
            self.observe(CacheHealthChange(part: part, error: failures[part]))
        }
    }
}

extension CacheCore {
    /// The parts of this cache that do not work now.
    var failures: [CachePart: any Error] {
        var failures: [CachePart: any Error] = [:]
        failures[.invalidation] = self.recovery?.error
        failures[.journal] = self.source?.journalError
        failures[.writer] = self.source?.writerError
        return failures
    }
}
