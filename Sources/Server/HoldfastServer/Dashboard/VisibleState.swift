// SPDX-License-Identifier: Apache-2.0

#if Hummingbird
import Holdfast
import HoldfastAccess
import HoldfastAlerts
import HoldfastCache
import HoldfastCore
import HoldfastViews
import HoldfastSystem

/// The part of a read of the store that one client may see.
///
/// All routes and streams that show locks get them here. The result depends only on the rules of the client, so clients
/// with the same rules can share an answer.
struct VisibleState: Sendable {
    fileprivate let snapshot: SurveyFeed.Snapshot
    fileprivate let client: AccessClient

    /// Whether the client may see all locks and caches.
    var seesAll: Bool { self.client.allows(.seeNames) }

    /// Whether the client may see any locks, or any caches.
    func seesSome(_ patterns: (AccessRule) -> [ResourcePattern]?) -> Bool {
        self.seesAll
            || self.client.rules.contains { $0.role.permissions.contains(.seeNames) && patterns($0)?.isEmpty == false }
    }

    /// Whether the client may see a lock.
    func shows(_ lock: Resource) -> Bool { self.client.allows(.seeNames, lock: lock) }

    /// The time of day of the last successful read.
    var clock: String { self.snapshot.clock }
    /// The time since the last successful read.
    var age: Duration { self.snapshot.age }
    /// How long it can take until the next read has ended.
    var period: Duration { self.snapshot.period }
    /// Whether all locks were read.
    var isComplete: Bool { self.snapshot.isComplete }
    /// Whether the store has more locks than are kept.
    var isTruncated: Bool { self.snapshot.omitted.locks > 0 }

    /// What the totals of ``overview`` lack; nothing is known of it for a client with patterns.
    var omitted: SurveyReader.Omitted { self.seesAll ? self.snapshot.omitted : SurveyReader.Omitted() }

    /// Whether ``resources`` are all locks that the client may see.
    var coverage: Coverage { Coverage(self.isComplete && !self.isTruncated ? .complete : .partial, age: self.age) }

    /// Whether the totals are complete with what was ``omitted``.
    var coverageOfTotals: Coverage { self.seesAll ? self.snapshot.coverage : self.coverage }

    /// Why the last read failed; without the message of the store if that could name a hidden lock.
    var problem: String? { self.snapshot.problem.map { self.seesAll ? $0 : "the locks cannot be read" } }

    /// The locks by name.
    var resources: LazyFilterSequence<[ResourceStatus]> {
        self.snapshot.overview.resources.lazy.filter { self.shows($0.resource) }
    }

    /// The locks, with totals, blockers and deadlocks among them alone.
    ///
    /// - Complexity: O(*n*) in the number of locks, unless the client may see all.
    var overview: LockOverview { self.seesAll ? self.snapshot.overview : LockOverview(Array(self.resources)) }

    /// A lock and those that its holders wait for, up to the first hidden one.
    func chain(from lock: Resource) -> [ResourceStatus] {
        LockOverview(self.snapshot.overview.chain(from: lock).filter { self.shows($0.resource) }).chain(from: lock)
    }

    /// Explains why a lock is not free.
    ///
    /// A lock is called free only if a complete and current read shows that.
    func why(_ lock: Resource) -> [String] {
        guard self.shows(lock) else { return ["you may not see this lock"] }
        let chain = self.chain(from: lock)
        if chain.isEmpty, self.isTruncated {
            return ["the store has too many locks to show this one; use holdfast why"]
        }
        guard !chain.isEmpty || self.isComplete && self.problem == nil else {
            return ["the state of this lock is not known until the store has been read"]
        }
        return WhyView(lock, statuses: chain).lines
    }

    // MARK: - History

    /// How many locks were acquired in a second between the last two reads.
    var rate: Double? { self.snapshot.history.rate(where: self.shows) }

    /// The times for which owners held a lock.
    func spans(of lock: Resource) -> [LockHistory.Span] {
        self.shows(lock) ? self.snapshot.history.spans(of: lock) : []
    }

    /// The changes of a lock, the first one first.
    func changes(of lock: Resource) -> [LockHistory.Entry] {
        self.shows(lock) ? self.snapshot.history.changes(of: lock) : []
    }

    /// The changes of all locks after a position.
    func changes(after position: LockHistory.Position) -> [LockHistory.Entry] {
        self.snapshot.history.entries(after: position).filter { self.shows($0.change.resource) }
    }

    // MARK: - Caches and alerts

    /// The report of the caches, whose number of loads is 0 unless the client may see all.
    func report(of caches: CacheService) -> CacheReport? {
        var report = caches.report()
        guard !self.seesAll else { return report }
        report.caches = report.caches.filter { self.client.allows(.seeNames, cache: $0.key) }
        report.loads = 0
        return report.caches.isEmpty ? nil : report
    }

    /// The alerts that fire now; none unless the client may see all, because they are about all locks and caches.
    func firing(of alerts: CurrentAlerts) -> [Alert] { self.seesAll ? alerts.firing.filter { !$0.followsVerdict } : [] }

    // MARK: - Health

    /// The observations without what names a hidden lock, job or cache; messages of servers can do so.
    func visible(_ all: Observations) -> Observations {
        guard !self.seesAll else { return all }
        var seen = Observations()
        seen.store = Self.narrowed(all.store) { _ in }
        if self.seesSome(\.locks) {
            seen.locks = Self.narrowed(all.locks) { $0 = self.overview }
            seen.jobs = Self.narrowed(all.jobs) { $0.removeAll { !self.shows($0.name) } }
        }
        seen.findings = all.findings.prefix(1).map { _ in Finding(name: "setup", value: Self.hidden) }
        seen.own = all.own.flatMap(self.narrowed)
        guard self.seesSome(\.caches) else {
            // The tier is not this client's concern, but what processes report of its locks is.
            let reports = all.caches?.value.map { $0.processes + $0.endedOrServing.filter { $0.id != seen.own?.id } }
            seen.caches = reports.map { .seen(TierStatus(processes: $0.compactMap(self.narrowed))) }
            return seen
        }
        seen.caches = Self.narrowed(all.caches) { tier in
            (tier.processes, tier.silent) = (
                tier.processes.compactMap(self.narrowed), tier.silent.compactMap(self.narrowed)
            )
            (tier.failure, tier.busFailure) = (
                tier.failure.map { _ in Self.hidden }, tier.busFailure.map { _ in Self.hidden }
            )
            tier.failed = tier.failed.compactMap(self.narrowed)
            tier.crashLoops.removeAll { self.narrowed($0.last) == nil }
            tier.endedOrServing = tier.endedOrServing.compactMap(self.narrowed)
            tier.refusals = tier.refusals.prefix(1).map { _ in Self.hidden }
        }
        return seen
    }

    private static let hidden = "a viewer of all names sees the reason"

    private static func narrowed<Value>(_ part: Observed<Value>?, by narrow: (inout Value) -> Void) -> Observed<Value>?
    {
        switch part {
        case .failed: return .failed(Self.hidden)
        case .refused: return .refused(Self.hidden)
        case .seen(var value, let coverage):
            narrow(&value)
            return .seen(value, coverage)
        case .pending, nil: return part
        }
    }

    private func narrowed(_ process: ProcessReport) -> ProcessReport? {
        var process = process
        process.caches.removeAll { !self.client.allows(.seeNames, cache: $0.name) }
        func shows(_ name: String) -> Bool { (try? Resource(name)).map(self.shows) ?? false }
        process.incidents = process.incidents?.filter { shows($0.value) }
        process.calls = process.calls?.compactMapValues { all in
            let locks = (all.locks ?? [:]).filter { shows($0.key) }
            var calls = all.isFailing ? locks.values.max { $0.failed < $1.failed } ?? RecentCalls() : RecentCalls()
            calls.locks = locks
            return locks.isEmpty ? nil : calls
        }
        guard process.caches.isEmpty else { return process }
        process.failing = []
        process.omitted = 0
        return process.hasLockFailures ? process : nil
    }
}

extension SurveyFeed.Snapshot {
    /// What a caller may see of this read.
    func visible(to caller: Caller) -> VisibleState { VisibleState(snapshot: self, client: caller.client) }
}
#endif
