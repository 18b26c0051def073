// SPDX-License-Identifier: Apache-2.0

import Holdfast
import HoldfastCore
import HoldfastSystem
import Synchronization

/// Answers the requests of operators for a cache service; see ``ReportExchange``.
///
/// It reports at its start, then at a slow pace, and at a fast one while an operator watches. On a tier of the user's own it sleeps until the
/// bus announces a request, because such a tier gets no calls that nobody has asked for.
package final class OperatorResponder: Sendable {
    /// What the responder remembers while an operator watches.
    private struct Session {
        /// Until when it goes on although the tier fails.
        var end: Int64 = 0
        /// The time of the last report, and the number of reads of each cache then.
        var reportedAt: Int64?
        var reads: [String: Int64] = [:]
        /// The requests for profiles that were seen.
        var requests: Set<String> = []
    }

    private struct Failure {
        let error: any Error
        let until: Int64
    }

    /// The shortest time between two looks at the tier, however many operators ask.
    private static let shortestPause: Duration = .milliseconds(100)
    /// How long an error counts if no later attempt succeeds.
    private static let errorTTL: Duration = .seconds(60)
    /// The TTL of a final report that nobody needs.
    private static let removal: Duration = .milliseconds(1)
    /// How often a profile is written while that fails: once a second, for about as long as the operator waits.
    private static let profileAttempts = 17

    private let exchange: ReportExchange
    private let id: String
    private let clock: CacheClock
    private let wake = Wakeup()
    private let slot = ReportSlot()
    private let hasTried = Atomic(false)
    /// The type of the error that ends the program.
    private let finalError = Mutex<String?>(nil)
    private let failure = Mutex<Failure?>(nil)
    private let lockStore = Mutex<LockStoreIdentity?>(nil)

    /// Creates a responder; `nil` if the tier must get no records.
    init?(tier: any CacheTier, origin: UInt64, clock: CacheClock) {
        guard let exchange = ReportExchange(tier) else { return nil }
        (self.exchange, self.id, self.clock) = (exchange, Hex.text(of: origin), clock)
    }

    /// Why operators get no answer; `nil` if they do, or if none has asked lately.
    var error: (any Error)? { self.failure.withLock { $0 }.flatMap { self.clock.now < $0.until ? $0.error : nil } }

    /// Whether the first report is still on its way; operators would not notice a crash before it.
    package var isStarting: Bool { self.exchange.isKnownToCommands && !self.hasTried.load(ordering: .relaxed) }

    /// Notes that the service stops because of an error; a cancellation is an orderly end.
    package func noteEnd(by error: any Error) {
        guard !(error is CancellationError), !Task.isCancelled else { return }
        self.finalError.withLock { $0 = $0 ?? ErrorLabel.of(error) }
    }

    /// Looks for requests, because an operator has announced one.
    func requestWasAnnounced() { self.wake.wake(.signal) }

    /// Answers until the task is cancelled.
    func run(for service: CacheService) async {
        await withDiscardingTaskGroup { group in
            var session = Session()
            var next: Int64?
            var nextIdentity: Int64 = 0
            if self.exchange.isKnownToCommands { self.wake.wake(.timer) }
            while case let reasons = await service.timers.wait(for: self.wake, until: next.take()),
                !reasons.contains(.cancelled)
            {
                if self.clock.now >= nextIdentity, let locks = service.state.withLock({ $0.otherLocks }) {
                    nextIdentity = self.clock.now.after(ReportExchange.idleInterval)
                    // Beside the reports, which a lock store that is down must not delay.
                    group.addTask {
                        let identity = await locks.storeIdentity()
                        self.lockStore.withLock { $0 = identity }
                    }
                }
                let isAsked = reasons.contains(.signal) || self.clock.now < session.end
                do {
                    try await self.respond(for: service, in: &session) { request in
                        group.addTask { await self.profile(service, for: request) }
                    }
                    self.failure.withLock { $0 = nil }
                } catch {
                    // An outage that no operator waits for is the concern of `CachePart.tier`.
                    if isAsked || (error as? CacheError)?.code != .tierUnavailable { self.record(error) }
                }
                self.hasTried.store(true, ordering: .relaxed)
                if self.clock.now < session.end {
                    next = self.clock.now.after(ReportExchange.reportInterval)
                } else {
                    if session.reportedAt != nil { for cache in service.caches { cache.memory.endHotKeys() } }
                    session = Session()
                    next = self.exchange.isKnownToCommands ? self.clock.now.after(ReportExchange.idleInterval) : nil
                }
                try? await self.clock.sleep(for: Self.shortestPause)
            }
        }
    }

    private func respond(
        for service: CacheService,
        in session: inout Session,
        startProfile: (ReportExchange.ProfileRequest) -> Void
    ) async throws {
        guard let requests = try await self.exchange.requests() else {
            session.end = 0
            if self.exchange.isKnownToCommands { return try await self.store(service.reportForOperators(id: self.id)) }
            guard self.slot.last.hasReport else { return }
            return try await self.store(self.finalReport(of: service), for: Self.removal)
        }
        let now = self.clock.now
        session.end = now.after(ReportExchange.watchTTL)
        for request in requests where !session.requests.contains(request.id) && request.concerns(service.name) {
            startProfile(request)
        }
        session.requests = Set(requests.map(\.id))
        guard now >= session.reportedAt?.after(ReportExchange.reportInterval / 2) ?? 0 else { return }
        var report = service.reportForOperators(id: self.id, withKeys: true)
        var caches = report.caches
        for index in caches.indices {
            let reads = caches[index].figures[.reads]
            guard let before = session.reads.updateValue(reads, forKey: caches[index].name),
                let since = session.reportedAt
            else { continue }
            caches[index].figures[.readsPerSecond] = Int64(
                (Double(reads - before) * 1e9 / Double(now - since)).rounded()
            )
        }
        session.reportedAt = now
        report.caches = caches
        try await self.store(report)
    }

    private var uptime: Double { Duration.nanoseconds(self.clock.now).inSeconds }

    private func store(_ report: ProcessReport, for ttl: Duration = ReportExchange.reportTTL) async throws {
        var report = report
        report.uptime = self.uptime
        report.lockStore = self.lockStore.withLock { $0 }
        report.hasTerminal = isatty(STDIN_FILENO) == 1
        try await self.exchange.store(report, in: self.slot, for: ttl)
    }

    /// Tells operators that the process shuts down, so that its silence is no problem.
    ///
    /// The final report stays only if it tells of a failure, or may end the silence of a predecessor.
    func signOff(_ service: CacheService) async {
        self.slot.close()
        let last = self.finalReport(of: service)
        let hasFailures = last.endsInFailure || last.incidents?.isEmpty == false
        // A tier that is down would delay the shutdown. Without the final report, operators name the silence.
        guard service.tier?.isDown != true, self.slot.last.hasReport || hasFailures && self.isStarting else { return }
        var isNeeded = hasFailures
        if !isNeeded {
            do { isNeeded = try await self.exchange.reports().contains(where: last.maySucceed) } catch {
                guard (error as? CacheError)?.isTierOutage != true else { return }
            }
        }
        try? await self.store(last, for: isNeeded ? ReportExchange.reportTTL : Self.removal)
    }

    private func finalReport(of service: CacheService) -> ProcessReport {
        var last = service.reportForOperators(id: self.id)
        last.calls = last.calls?.filter(\.value.endsInFailure)
        last.caches.removeAll { !$0.allCalls.values.contains(where: \.endsInFailure) }
        last.failing = []
        last.ended = true
        last.uptime = self.uptime
        last.error = self.finalError.withLock { $0 }
        return last
    }

    private func profile(_ service: CacheService, for request: ReportExchange.ProfileRequest) async {
        let duration = Duration.milliseconds(request.milliseconds)
        let locks = service.state.withLock { $0.otherLocks }
        guard ReportExchange.profileDurations.contains(duration),
            let whole = try? await service.profile(for: duration, including: locks)
        else { return }
        let withKeysInTier = service.caches.filter { $0.isShared && $0.tierClient?.names == nil }
        let profile = whole.withKeys(onlyOf: Set(withKeysInTier.map(\.name)))
        for _ in 0..<Self.profileAttempts {
            do { return try await self.exchange.store(profile, of: self.id, for: request) } catch { self.record(error) }
            guard (try? await self.clock.sleep(for: .seconds(1))) != nil else { return }
        }
    }

    private func record(_ error: any Error) {
        guard !Task.isCancelled else { return }
        let cause = error as? CacheError
        let reason = cause?.message ?? ErrorText.forLog(error)
        let message = "operators get no reports (answersOperators turns them off): \(reason)"
        let wrapped = CacheError(cause?.code ?? .tierRefused, message, underlying: error)
        self.failure.withLock { $0 = Failure(error: wrapped, until: self.clock.now.after(Self.errorTTL)) }
    }
}

extension ServiceProfile {
    /// The profile without the keys of other caches, and without their groups, which are parts of keys.
    package func withKeys(onlyOf caches: Set<String>) -> ServiceProfile {
        var profile = self
        for index in profile.memory.indices where !caches.contains(profile.memory[index].cache) {
            (profile.memory[index].groups, profile.memory[index].largest) = ([], [])
        }
        for index in profile.time.rows.indices where profile.time.rows[index].cache.map(caches.contains) == false {
            profile.time.rows[index].group = CacheLimits.otherGroup
        }
        // The sum merges rows that now have the same group.
        return ServiceProfile(adding: [profile])
    }
}
