// SPDX-License-Identifier: Apache-2.0

#if Hummingbird || Vapor
public import Holdfast
public import HoldfastCache
public import HoldfastCore
public import HoldfastRuntime

/// Routes by which load balancers and orchestrators check the locks and caches of this process.
///
/// ```swift
/// router.addRoutes(HealthCheck(holdfast).routes(), atPath: "/health")  // Hummingbird
/// try app.grouped("health").register(collection: HealthCheck(app.holdfast))  // Vapor
/// ```
///
/// | route | status 200 |
/// |---|---|
/// | `GET /health/live` | if the process handles requests. It depends on no store, because a restart would not repair the store |
/// | `GET /health/ready` | if the lock service can acquire locks. Caches work without their shared tier, so its outage is a warning |
///
/// The lock store is checked at most once in each interval, regardless of the number of requests. Requests that arrive
/// during a check get the previous result.
public final class HealthCheck: Sendable {
    /// The resource that a check locks for a moment, without waiting for other checks.
    public static let resource: Resource = LockService.probeResource
    /// The time limit of a check of the lock store.
    private static let timeout: Duration = .seconds(2)

    private let locks: LockService?
    private let caches: CacheService?
    private let lockOutage: HealthReport.Status
    private let reports: SharedRead<HealthReport>

    /// Creates a health check.
    ///
    /// - Parameters:
    ///   - locks: The lock service, or `nil` if there is none.
    ///   - caches: The cache service, or `nil` if there is none.
    ///   - lockOutage: The status if no lock can be acquired. All processes lose the store at the same moment, so with
    ///     `.fail` a load balancer may stop all of them. Use `.warn` if most requests work without locks.
    ///   - interval: The time for which a result is reused. The default is 5 s.
    ///   - clock: The clock that measures the interval. Replace it in tests.
    public init(
        locks: LockService? = nil,
        caches: CacheService? = nil,
        lockOutage: HealthReport.Status = .fail,
        interval: Duration = .seconds(5),
        clock: any LeaseClock = ContinuousClock()
    ) {
        self.locks = locks
        self.caches = caches
        self.lockOutage = lockOutage
        self.reports = SharedRead(on: clock) { _, _ in interval }
    }

    /// Creates a health check of the locks, caches and jobs of a service.
    ///
    /// - Parameters:
    ///   - holdfast: The service.
    ///   - lockOutage: The status if no lock can be acquired; see ``init(locks:caches:lockOutage:interval:clock:)``.
    public convenience init(_ holdfast: HoldfastService, lockOutage: HealthReport.Status = .fail) {
        self.init(locks: holdfast.locks, caches: holdfast.caches, lockOutage: lockOutage)
    }

    /// Returns whether locks and caches work, and runs a new check if the last one is older than the interval.
    ///
    /// A new check takes two round trips to the lock store. A reused result takes none.
    ///
    /// - Returns: The report.
    public func report() async -> HealthReport {
        let report = try? await self.reports.value(
            meanwhile: { _ in true },
            read: { HealthReport(await self.checks()) }
        )
        return report ?? HealthReport(["start": .init(status: .fail, output: "the first check has not ended")])
    }

    private func checks() async -> [String: HealthReport.Check] {
        var checks: [String: HealthReport.Check] = [:]
        if let locks = self.locks { checks["locks"] = await self.check(locks) }
        if let caches = self.caches { checks["caches"] = Self.check(caches) }
        // Only the log has names and messages, because the routes are open to all.
        if let failures = self.locks?.backgroundFailures, !failures.isEmpty {
            let codes = Set(failures.map(\.error.code.description)).sorted().joined(separator: ", ")
            checks["jobs"] = .init(status: .warn, output: "schedules or elections wait for the store: \(codes)")
        }
        return checks
    }

    /// Checks that the store accepts writes, which a read-only one refuses, by acquiring and releasing a lock.
    private func check(_ locks: LockService) async -> HealthReport.Check {
        do {
            try await locks.probe(within: Self.timeout)
            return HealthReport.Check(status: .pass)
        } catch {
            let code = (error as? LockError)?.code.description ?? "cancelled"
            return HealthReport.Check(status: self.lockOutage, output: "no locks are granted: \(code)")
        }
    }

    /// Checks the state that the cache service has recorded, without a call to the tier.
    private static func check(_ caches: CacheService) -> HealthReport.Check {
        let report = caches.report()
        let problems = CachePart.all.filter(report.failing.contains).map(\.symptom)
        guard !problems.isEmpty else { return HealthReport.Check(status: .pass) }
        return HealthReport.Check(status: .warn, output: problems.joined(separator: "; "))
    }
}
#endif
