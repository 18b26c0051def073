// SPDX-License-Identifier: Apache-2.0

package import Holdfast
package import HoldfastAlerts
package import HoldfastCache
package import HoldfastCore
package import HoldfastSystem

/// The result of a look at one part.
package enum Observed<Value: Sendable>: Sendable {
    /// The first look has not ended.
    case pending
    /// The part does not work.
    case failed(String)
    /// The part refuses this observer, and may work for others.
    case refused(String)
    /// What was seen.
    case seen(Value, Coverage = Coverage(.complete))

    /// Looks at a part.
    package static func result(of look: () async throws -> Value) async -> Observed {
        do { return .seen(try await look()) } catch { return Observed(error) }
    }

    /// Describes a look that has thrown an error.
    package init(_ error: any Error) {
        switch error {
        case let error as LockError:
            self =
                error.isLastingRefusal || error.code == .unsupported ? .refused(error.message) : .failed(error.message)
        case let error as CacheError:
            self = error.code == .tierRefused ? .refused(error.message) : .failed(error.message)
        case is CancellationError: self = .pending
        default: self = .refused("\(error)")
        }
    }

    /// What was seen, if anything.
    package var value: Value? { if case .seen(let value, _) = self { value } else { nil } }
}

/// All that a ``HealthVerdict`` is made from; a part is `nil` if there is no such part.
package struct Observations: Sendable {
    /// Whether the store grants a lock.
    package var store: Observed<Void>?
    /// Whether the store was not asked for a lock, because that would install or migrate its tables.
    package var awaitsInstallation = false
    /// The locks; those without waiters may be left out.
    package var locks: Observed<LockOverview>?
    /// The schedules.
    package var jobs: Observed<[JobStatus]>?
    /// The tier, the bus, and the processes that use them.
    package var caches: Observed<TierStatus>?
    /// The problems that `holdfast doctor` finds in the setup of the store.
    package var findings: [Finding] = []
    /// What the callers of this process got, unless ``caches`` has its report.
    package var own: ProcessReport?
    /// The alerts that fire.
    package var alerts: [Alert] = []

    /// How long the store may take to grant a lock, and a single look to list all locks.
    package static let timeout: Duration = .seconds(6)

    /// Creates the observations of no parts.
    package init() {}

    /// The reports whose calls count: those of running processes, of servers, and the final ones of the last minute.
    var reports: [ProcessReport] {
        let others = (self.caches?.value?.endedOrServing ?? []).filter {
            $0.id != self.own?.id && $0.age < CallRules.memory
        }
        let all = (self.caches?.value?.processes ?? []) + others + [self.own].compactMap(\.self)
        return all.map { $0.isFinal ? $0.aged : $0 }
    }

    /// Returns the source of ``findings``, which is read more often while there are any.
    package static func setup(of locks: LockService) -> WatchedPart<[Finding]> {
        WatchedPart(every: { .seconds($0?.isEmpty == true ? 30 : 3) }, read: { await locks.setupProblems() })
    }

    /// Looks at all parts once, for a command, which must not install or migrate anything.
    package static func gather(locks: LockService?, caches: TierOperator?, setup: WatchedPart<[Finding]>? = nil) async
        -> Observations
    {
        async let status = Self.status(of: caches)
        var all = Observations()
        if let locks {
            all.awaitsInstallation = await locks.probeWouldInstall()
            if !all.awaitsInstallation {
                all.store = await .result { try await locks.probeAllServers(within: Self.timeout) }
            }
            if case .seen? = all.store { all.findings = (try? await setup?.latest()) ?? [] }
            all.locks = await Self.contendedLocks(of: locks)
            if locks.keepsJobs { all.jobs = await .result { try await locks.jobs() } }
        }
        all.caches = await status
        return all
    }

    private static func status(of caches: TierOperator?) async -> Observed<TierStatus>? {
        guard let caches else { return nil }
        return await .result { try await caches.status() }
    }

    private static func contendedLocks(of locks: LockService) async -> Observed<LockOverview> {
        var (found, survey) = ([ResourceStatus](), locks.survey().makeAsyncIterator())
        let end = ContinuousClock.now + Self.timeout
        do {
            while let status = try await survey.next() {
                if !status.waiters.isEmpty { found.append(status) }
                guard ContinuousClock.now < end else { return .seen(LockOverview(found), Coverage(.partial)) }
            }
            return .seen(LockOverview(found), Coverage(survey.hidden == 0 ? .complete : .partial))
        } catch {
            return Observed(error)
        }
    }
}

extension ProcessReport {
    /// A final report as it stands now.
    fileprivate var aged: ProcessReport {
        var report = self
        report.calls = self.calls?.mapValues { $0.aged(by: self.age) }
        for (index, cache) in self.caches.enumerated() {
            report.caches[index].recent = cache.recent?.aged(by: self.age)
            report.caches[index].calls = cache.calls?.mapValues { $0.aged(by: self.age) }
        }
        // An incident does not tell how much of its time was left.
        if self.age >= RecentCalls.window { report.incidents = nil }
        return report
    }
}
