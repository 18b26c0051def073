// SPDX-License-Identifier: Apache-2.0

package import Holdfast
import HoldfastCache
package import HoldfastCore
import HoldfastPostgres
import HoldfastPostgresCache
import HoldfastSystem
package import HoldfastViews

/// The checks of `holdfast doctor` that do not depend on a URL.
package struct Doctor: Sendable {
    /// What the checks have found.
    package struct Examination: Sendable {
        /// The lines of the output.
        package var findings: [Finding]
        /// The finding that the store of locks does not work, which is among the others.
        package var outage: Finding?
        var status = HealthVerdict.Status.critical
    }

    /// Whether the verdict waits for the reports of all processes.
    let waitsForProcesses: Bool

    /// Checks a store of locks, and gives the verdict if it works.
    ///
    /// - Parameters:
    ///   - store: The store.
    ///   - caches: The caches in it.
    ///   - others: What was found before.
    ///   - notes: What to say after the store's own findings.
    /// - Returns: All findings.
    /// - Throws: `CancellationError`.
    package func checkLocks(
        in store: any LockStore,
        caches: TierOperator?,
        after others: [Finding] = [],
        adding notes: [Finding] = []
    ) async throws
        -> Examination
    {
        do {
            return try await withLockService(store: store) { service in
                let own = await Self.diagnose(store) + notes
                let latency = await Self.latency(of: service)
                // A store that has reported a problem needs no second message about its latency.
                let isKnown = latency.severity == .problem && own.contains { $0.severity == .problem }
                let findings = others + own + (isKnown ? [] : [latency])
                guard latency.severity != .problem else {
                    return Examination(
                        findings: findings,
                        outage: isKnown ? own.first { $0.severity == .problem } : latency
                    )
                }
                return await self.judge(locks: service, caches: caches, after: findings)
            }
        } catch let error as LockError {
            // PostgreSQL can refuse locks and still tell why.
            if error.code == .storeRefused, store is PostgresLockStore {
                let own = await Self.diagnose(store)
                let refusal = Finding(name: "usable", value: "no", severity: .problem, advice: error.message)
                let cause = own.first { $0.severity == .problem }
                return Examination(findings: others + own + (cause == nil ? [refusal] : []), outage: cause ?? refusal)
            }
            let outage = Finding(name: "reachable", value: "no", severity: .problem, advice: error.message)
            return Examination(findings: others + [outage], outage: outage)
        }
    }

    private static func diagnose(_ store: any LockStore) async -> [Finding] {
        let own = await (store as? any DiagnosableStore)?.diagnose() ?? []
        guard let postgres = store as? PostgresLockStore, own.first?.name != "reachable" else { return own }
        return own + (await PostgresCacheTier(postgres.pool).diagnose())
    }

    /// Gives the verdict on locks, jobs and caches.
    package func judge(locks: LockService?, caches: TierOperator?, after others: [Finding]) async -> Examination {
        let end = ContinuousClock.now + .seconds(self.waitsForProcesses ? 15 : 0)
        while true {
            let verdict = HealthVerdict(await .gather(locks: locks, caches: caches))
            let isCollecting =
                verdict.status != .critical && verdict.problems.contains { $0.kind == .checking && $0.subject == .tier }
            if isCollecting, .now < end, (try? await Task.sleep(for: .seconds(2))) != nil { continue }
            return Examination(findings: others + Self.findings(of: verdict, after: others), status: verdict.status)
        }
    }

    /// Gives the verdict while the store of locks does not work, and the processes still report to that of the caches.
    package func judge(caches: TierOperator?, during examination: Examination) async -> Examination {
        guard let outage = examination.outage else { return examination }
        var seen = await Observations.gather(locks: nil, caches: caches)
        seen.store = .failed(outage.advice ?? "\(outage.name): \(outage.value)")
        let verdict = HealthVerdict(seen)
        var judged = examination
        judged.findings += Self.findings(of: verdict, after: examination.findings)
        if seen.caches?.value != nil { judged.findings.append(Finding(name: "processes", value: verdict.basis)) }
        return judged
    }

    /// The lines of the verdict, of which only a store that does not work is a `problem`.
    private static func findings(of verdict: HealthVerdict, after others: [Finding]) -> [Finding] {
        let problems = verdict.shown
        guard !problems.isEmpty || others.contains(where: { $0.severity == .problem }) else {
            return [Finding(name: "health", value: verdict.textIfWell)]
        }
        let leftOut = verdict.problems.count - verdict.shown.count
        return problems.map { problem in
            Finding(
                name: "health",
                value: (problem.status == .warning ? "" : "\(problem.status): ") + problem.summary,
                severity: problem.kind == .storeDown ? .problem : .warning,
                advice: problem.kind == .storeDown ? nil : problem.nextStep
            )
        } + (leftOut > 0 ? [Finding(name: "health", value: "\(leftOut) more of these kinds", severity: .warning)] : [])
    }

    /// The median time to read the status of a lock that nobody holds.
    private static func latency(of service: LockService) async -> Finding {
        let probe: Resource = "holdfast-doctor-probe"
        var times: [Duration] = []
        for _ in 0..<21 {
            let start = ContinuousClock.now
            do {
                _ = try await service.status(of: probe)
            } catch {
                let advice = (error as? LockError)?.message ?? "the store accepted the connection, but did not answer"
                return Finding(name: "answers", value: "no", severity: .problem, advice: advice)
            }
            times.append(start.duration(to: .now))
        }
        let median = times.sorted()[times.count / 2]
        // A renewal must succeed well within a third of the shortest lease in use.
        let isSlow = median > .milliseconds(100)
        return Finding(
            name: "round trip",
            value: "\(JSONValue.decimal(median.inSeconds * 1000, places: 2).text) ms at the median",
            severity: isSlow ? .warning : .ok,
            advice: isSlow ? "use leases of at least 10s, or a store with a faster connection" : nil
        )
    }
}
