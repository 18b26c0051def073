// SPDX-License-Identifier: Apache-2.0

package import ArgumentParser
import Holdfast
import HoldfastCache
import HoldfastConsole
import HoldfastCore
import HoldfastPostgres
import HoldfastPostgresCache
import HoldfastRedis
import HoldfastRedisCache
import HoldfastSupport
import HoldfastViews

/// `holdfast doctor`.
package struct DoctorCommand: AsyncParsableCommand {
    /// The name and the help text.
    package static let configuration = CommandConfiguration(
        commandName: "doctor",
        abstract: "Check the store, and the health of locks, jobs and caches.",
        discussion: """
            Examples:
              holdfast doctor
              holdfast doctor --store redis://localhost --format json

            Exit codes:
              0   the store works; warnings, as of a failed job, are possible
              1, 2, 3  with --health: the verdict is warning, critical or unknown
              69  a problem of the store
              78  the URL of the store is wrong
            """
    )

    @Flag(name: .long, help: "Wait up to 15 s for all processes, and exit with 0 only if the verdict is well.")
    var health = false
    @OptionGroup var storage: StoreOptions
    @OptionGroup var output: FormatOptions

    /// Creates the command for the argument parser.
    package init() {}

    /// Checks the store and prints the results.
    package func run() async throws {
        let url = try self.storage.url()
        var findings = [Finding(name: "store", value: StoreFactory.name(of: url))]
        let missingFile = StoreFactory.missingFile(of: url)
        let found = try await WaitNotice(store: try self.storage.name()).awaitingStore { () -> Examination in
            var own: [Finding] = []
            if url.scheme == "file" || !url.keepsLocks { own.append(try await Self.checkTier(at: url)) }
            let caches = own.contains { $0.severity == .problem } ? nil : try self.storage.cacheOperator(bus: nil)
            if url.keepsLocks, url.scheme != "file" || missingFile == nil {
                return try await self.checkLocks(at: url, caches: caches, after: own)
            }
            return await self.judge(locks: nil, caches: caches, after: own)
        }
        findings += found.findings
        if let missingFile, StoreFactory.missingFile(of: url) == nil {
            let (value, advice) = ("\(missingFile) was made just now", "check the path if locks should be in it")
            findings.insert(Finding(name: "file", value: value, severity: .warning, advice: advice), at: 1)
        }
        if case .cacheServer(let server) = url, server.kind == .hazelcast { findings.append(Self.hazelcastWarning) }
        findings.append(Finding(name: "holdfast", value: HoldfastProgram.version))
        findings += StoreFactory.libraries.map { Finding(name: $0.name, value: $0.version) }
        try self.write(findings)
        if findings.contains(where: { $0.severity == .problem }) { throw CommandFailure(ExitStatus.unavailable) }
        guard self.health else { return }
        // The codes of monitoring plugins.
        switch found.status {
        case .well: return
        case .warning: throw CommandFailure(1)
        case .critical: throw CommandFailure(2)
        case .unknown: throw CommandFailure(3)
        }
    }

    private struct Examination {
        let findings: [Finding]
        var status = HealthVerdict.Status.critical
    }

    private func checkLocks(at url: StoreURL, caches: CacheOperator?, after others: [Finding]) async throws
        -> Examination
    {
        let store = try StoreFactory.make(url)
        do {
            return try await withLockService(store: store) { service in
                let own = await Self.diagnose(store)
                let latency = await Self.latency(of: service)
                // A store that has reported a problem needs no second message about its latency.
                let isKnown = latency.severity == .problem && own.contains { $0.severity == .problem }
                let findings = others + own + (isKnown ? [] : [latency])
                guard latency.severity != .problem else { return Examination(findings: findings) }
                return await self.judge(locks: service, caches: caches, after: findings)
            }
        } catch let error as LockError {
            // PostgreSQL can refuse locks and still tell why.
            if error.code == .storeRefused, store is PostgresLockStore {
                let own = await Self.diagnose(store)
                let refusal = Finding(name: "usable", value: "no", severity: .problem, advice: error.message)
                return Examination(findings: others + own + (own.contains { $0.severity == .problem } ? [] : [refusal]))
            }
            return Examination(
                findings: others + [Finding(name: "reachable", value: "no", severity: .problem, advice: error.message)]
            )
        }
    }

    private static func diagnose(_ store: any LockStore) async -> [Finding] {
        let own = await (store as? any DiagnosableStore)?.diagnose() ?? []
        if let redis = store as? RedisLockStore { return own + [Self.permissionsOfService(on: redis.configuration)] }
        guard let postgres = store as? PostgresLockStore, own.first?.name != "reachable" else { return own }
        return own + (await PostgresCacheTier(postgres.pool).diagnose())
    }

    /// The ACL rule of a user that takes locks and keeps caches.
    private static func permissionsOfService(on redis: RedisConfiguration) -> Finding {
        let isCluster = redis.cluster != nil
        let locks = RedisPermissions.rules(prefix: redis.prefix, isCluster: isCluster, database: redis.database)
        let caches = RedisCachePermissions.rules(isCluster: isCluster)
        // A second reset would undo the rules for locks, whose keys include those of caches.
        let rules = locks + caches.filter { !locks.contains($0) && !$0.hasPrefix("~") }
        return Finding(name: "permissions of a service", value: "ACL SETUSER NAME \(rules.joined(separator: " "))")
    }

    private func judge(locks: LockService?, caches: CacheOperator?, after others: [Finding]) async -> Examination {
        let end = ContinuousClock.now + .seconds(self.health ? 15 : 0)
        while true {
            let verdict = HealthVerdict(await .gather(locks: locks, caches: caches))
            let isCollecting =
                verdict.status != .critical && verdict.problems.contains { $0.kind == .checking && $0.subject == .tier }
            if isCollecting, .now < end, (try? await Task.sleep(for: .seconds(2))) != nil { continue }
            return Examination(findings: others + Self.findings(of: verdict, after: others), status: verdict.status)
        }
    }

    /// The lines of the verdict, of which only a store that does not work is a `problem`.
    private static func findings(of verdict: HealthVerdict, after others: [Finding]) -> [Finding] {
        let problems = verdict.shown.filter { $0.kind != .checking }
        guard !problems.isEmpty || others.contains(where: { $0.severity == .problem }) else {
            let pending = verdict.problems.first.map {
                "unknown, with no problem so far. \($0.summary)"
                    + ($0.subject == .tier ? "; `holdfast top` waits for them" : "")
            }
            return [Finding(name: "health", value: pending ?? "all is well")]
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

    /// A client cannot read whether a map has split-brain protection.
    private static let hazelcastWarning = Finding(
        name: "hazelcast",
        value: "the tier is experimental",
        severity: .warning,
        advice: "give the map split-brain-protection; without it, a cluster that was split can undo removals"
    )

    /// Reads from a store that keeps only caches, which also checks the settings of a bucket or a map.
    private static func checkTier(at url: StoreURL) async throws -> Finding {
        do {
            let tier = try CacheParts.make(url, timeout: CacheParts.operatorTimeout, mayCreate: false).tier
            _ = try await tier.read([], in: ClaimRecords.namespace)
            return Finding(name: "reachable", value: "yes, for caches")
        } catch let error as CacheError {
            let name = error.code == .tierRefused ? "usable" : "reachable"
            return Finding(name: name, value: "no", severity: .problem, advice: error.message)
        }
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

    private func write(_ findings: [Finding]) throws {
        guard self.output.format == .table else {
            return try self.output.writeJSON(findings.map(Self.json))
        }
        let style = TerminalStyle.forOutput()
        for finding in findings {
            let value = TerminalText.escaped(finding.value)
            try Output.line(
                "\(Self.label(finding.severity, style: style))  \(TerminalText.escaped(finding.name)): \(value)"
            )
            if let advice = finding.advice { try Output.line("         -> \(TerminalText.escaped(advice))") }
        }
    }

    private static func label(_ severity: Finding.Severity, style: TerminalStyle) -> String {
        switch severity {
        case .ok: style.green("ok     ")
        case .warning: style.yellow("warning")
        case .problem: style.red("problem")
        }
    }

    private static func json(_ finding: Finding) -> JSONValue {
        .object([
            "name": .string(finding.name),
            "value": .string(finding.value),
            "severity": .string(finding.severity.rawValue),
            "advice": .optional(finding.advice),
        ])
    }
}
