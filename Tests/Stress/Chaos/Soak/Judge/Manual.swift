// SPDX-License-Identifier: Apache-2.0

import Foundation

/// The sentences of the manual on which the judge relies; it allows nothing else.
enum Manual: CaseIterable, Sendable {
    case delay, ownRemoval, killedReader
    case unknownOutcome, unrecordedMessage, failedMessage, keyInUse
    case jitter, cancelledLoad, loadsInOutage, emptiedTier, loadsAfterGap, errorBackoff, loadLease
    case deadHolder, recovery, skippedTime, restartedRun, pool, remainsOfLock, removedKey, lostLock
    case slowCalls, slowChanges

    private var source: (page: String, sentence: String) {
        switch self {
        case .delay: ("Cache/Invalidation.md", "That takes up to 2 s after an outage")
        case .killedReader: ("Limits.md", "If it is killed, changes arrive up to about 5 s late")
        case .unknownOutcome: ("Reference/Errors.md", "was interrupted, so that its outcome is unknown | 409")
        case .unrecordedMessage:
            ("Locks/Jobs.md", "If the process dies between the effect and the record, the work is repeated")
        case .failedMessage: ("Locks/Jobs.md", "Work that throws or loses its lock is not recorded")
        case .keyInUse: ("Reference/Errors.md", "is being handled by any process | 409 with `Retry-After`")
        case .ownRemoval: ("Cache/Invalidation.md", "that process returns no older value")
        case .emptiedTier: ("Stores/PostgreSQL.md", "A crash or a failover empties them, which costs loads")
        case .recovery:
            ("Reference/Performance.md", "reads can fail for 5 s more, and work under a lock for one lease")
        case .restartedRun:
            ("Locks/Jobs.md", "a crash or a lost lock interrupts a run, any replica starts it again")
        case .jitter: ("Cache/Cache.md", "The cache shortens each TTL by up to 10 % at random")
        case .cancelledLoad: ("Cache/Cache.md", "a load is also cancelled when all its callers are")
        case .loadsInOutage:
            ("Operations/Production.md", "one load of each key by each process, which it gets while the tier is down")
        case .loadsAfterGap:
            ("Cache/Invalidation.md", "If the feed may have missed changes, it invalidates all entries")
        case .errorBackoff: ("Cache/Cache.md", "After a failed load, the key is not loaded again for `errorBackoff`")
        case .loadLease: ("Cache/Cache.md", "If that process dies, another one takes over within `loadLease` (5 s)")
        case .deadHolder: ("Stores/PostgreSQL.md", "A dead holder blocks others for the rest of its lease")
        case .skippedTime:
            ("Locks/Jobs.md", "Of several times that pass during the previous run, only the last one runs")
        case .pool: ("Stores/PostgreSQL.md", "Allow for one further backend of each process")
        case .remainsOfLock: ("Reference/Performance.md", "a row for about 10 s, and one for a minute")
        case .removedKey: ("Reference/Performance.md", "A removed key stays in the store for about an hour")
        case .slowCalls:
            ("Reference/Performance.md", "An operation fails if its round trips take longer than its timeout")
        case .slowChanges: ("Reference/Performance.md", "a change, until other processes see it | 4; on PostgreSQL 8")
        case .lostLock: ("Operations/Monitoring.md", "if it was lost in the last minute")
        }
    }

    var citation: String { "Docs/\(self.source.page): \"\(self.source.sentence)\"" }

    /// Throws if the manual no longer has one of the sentences.
    static func verify() throws {
        for limit in Self.allCases {
            let page = try String(contentsOfFile: "Docs/\(limit.source.page)", encoding: .utf8)
            guard page.split(whereSeparator: \.isWhitespace).joined(separator: " ").contains(limit.source.sentence)
            else {
                throw Failure("the judge relies on a sentence that is gone; \(limit.citation)")
            }
        }
    }
}
