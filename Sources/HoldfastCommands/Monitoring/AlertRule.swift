// SPDX-License-Identifier: Apache-2.0

import Holdfast
import HoldfastCache
import HoldfastConsole

/// An alert rule for Prometheus.
package struct AlertRule: Sendable {
    /// How urgent an alert is.
    package enum Severity: String, Sendable {
        /// Somebody should look at it during the day.
        case warning
        /// Somebody should look at it now.
        case critical
    }

    /// The name of the alert.
    package let name: String
    /// How urgent it is.
    package let severity: Severity
    /// How long the condition must hold, such as `5m`; `nil` to alert at once.
    package var pending: String?
    /// The condition in the language of Prometheus.
    package let condition: String
    /// What is wrong, in one sentence.
    package let summary: String
    /// What it means and what to do first.
    package let description: String
}

extension AlertRule {
    /// All rules.
    package static let all: [AlertRule] = Self.locks + Self.jobs + Self.caches

    private static let locks = [
        AlertRule(
            name: "HoldfastLockLost",
            severity: .warning,
            condition: """
                sum by (job, store, reason) (increase(\(LockNames.lossesTotal){reason!="stopped"}[10m])) > 0
                """,
            summary: "Work of {{ $labels.job }} lost its lock ({{ $labels.reason }}).",
            description: "deadline: no renewal was confirmed in time, or the hold reached atMost. "
                + "expired: the store does not know the lock any more. "
                + "forced: an operator took it. Run holdfast doctor, and look for stopped or overloaded processes."
        ),
        AlertRule(
            name: "HoldfastWorkOutlivedLease",
            severity: .critical,
            condition: "sum by (job, store) (increase(\(LockNames.outlivedTotal)[10m])) > 0",
            summary: "Work of {{ $labels.job }} continued after its lease had ended.",
            description:
                "Two holders may have worked at the same time. Check that the work reacts to cancellation, and "
                + "that what it writes to checks fencing tokens."
        ),
        AlertRule(
            name: "HoldfastRenewalsUnanswered",
            severity: .critical,
            pending: "1m",
            condition: """
                sum by (job, store) (rate(\(LockNames.renewalsTotal){outcome="unknown"}[2m]))
                  / sum by (job, store) (rate(\(LockNames.renewalsTotal)[2m])) > 0.2
                """,
            summary: "The {{ $labels.store }} store does not answer renewals of {{ $labels.job }}.",
            description: "Locks are lost when about 90 % of their lease is over. Run holdfast doctor."
        ),
        AlertRule(
            name: "HoldfastDeadlocks",
            severity: .warning,
            condition: "sum by (job, store) (increase(\(LockNames.deadlocksTotal)[15m])) > 0",
            summary: "Programs wait for each other's locks.",
            description:
                "Holdfast ends a deadlock by refusing one of the requests. If it occurs again and again, let the "
                + "programs take their locks together or in the same order."
        ),
        AlertRule(
            name: "HoldfastLockWaitSlow",
            severity: .warning,
            pending: "10m",
            condition: """
                histogram_quantile(0.99, sum by (job, store, le) (
                  rate(\(LockNames.waitSeconds)_bucket{outcome="waited"}[5m]))) > 5
                """,
            summary: "One of 100 requests of {{ $labels.job }} waits for more than 5 s for its lock.",
            description: "holdfast ls shows the locks with waiters, and holdfast why NAME who is in the way."
        ),
        AlertRule(
            name: "HoldfastLockRequestsFail",
            severity: .warning,
            pending: "5m",
            condition: """
                sum by (job, store) (rate(\(LockNames.acquisitionsTotal){outcome=~"timeout|failed"}[5m]))
                  / sum by (job, store) (rate(\(LockNames.acquisitionsTotal)[5m])) > 0.05
                and sum by (job, store) (rate(\(LockNames.acquisitionsTotal)[5m])) > 0.1
                """,
            summary: "More than 5 % of the lock requests of {{ $labels.job }} time out or fail.",
            description: "The log of the program has the errors. For time-outs, holdfast why NAME shows the holder."
        ),
    ]

    private static let jobs = [
        AlertRule(
            name: "HoldfastJobFailed",
            severity: .warning,
            condition: """
                sum by (job, schedule) (increase(\(LockNames.jobRunsTotal){outcome=~"failed|timedOut"}[15m])) > 0
                """,
            summary: "A run of the scheduled job {{ $labels.schedule }} failed or reached its time limit.",
            description: "The run is not repeated. The log of the program that ran it has the error."
        ),
        // The first condition holds even if no process is left. A restart moves the due time on, so the second one
        // remembers the times that were seen to be due, and compares them with the last success.
        AlertRule(
            name: "HoldfastJobNotRun",
            severity: .critical,
            pending: "5m",
            condition: """
                max by (job, schedule) (max_over_time(\(LockNames.jobDue)[2d])) < time() - 3600
                or max by (job, schedule) (max_over_time((\(LockNames.jobDue) < time())[2d:1m] offset 1h))
                  > max by (job, schedule) (
                    max_over_time(\(LockNames.jobLastSuccess)[3d]) or 0 * \(LockNames.jobDue))
                """,
            summary: "The scheduled job {{ $labels.schedule }} has not succeeded within an hour of its time.",
            description: "It failed, hangs, or no process could run it. holdfast why NAME shows whether it is running, "
                + "and the logs of the programs have the outcome of each run."
        ),
    ]

    /// Reads that found a value, as a share of all reads.
    private static let hitRate = """
        sum by (job, cache) (rate(\(CacheNames.requestsTotal){result=~"hit|negative|stale"}[10m]))
          / sum by (job, cache) (rate(\(CacheNames.requestsTotal)[10m]))
        """

    private static let caches = [
        AlertRule(
            name: "HoldfastCacheLoadErrors",
            severity: .warning,
            pending: "5m",
            condition: """
                sum by (job, cache) (rate(\(CacheNames.loadsTotal){outcome="failed"}[5m]))
                  / sum by (job, cache) (rate(\(CacheNames.loadsTotal){outcome=~"loaded|failed"}[5m])) > 0.1
                """,
            summary: "More than 10 % of the loads of the cache {{ $labels.cache }} fail.",
            description:
                "The source behind the cache fails. Entries are served beyond their end if the cache permits it."
        ),
        AlertRule(
            name: "HoldfastCacheHitRateFell",
            severity: .warning,
            pending: "15m",
            condition: """
                (
                  \(Self.hitRate.replacing("\n", with: "\n  "))
                ) < 0.8 * (
                  \(Self.hitRate.replacing("[10m]", with: "[10m] offset 1d").replacing("\n", with: "\n  "))
                )
                and sum by (job, cache) (rate(\(CacheNames.requestsTotal)[10m])) > 1
                """,
            summary: "The hit rate of the cache {{ $labels.cache }} is a fifth lower than a day ago.",
            description: "Compare removals by cause: many evictions mean that the memory is too small for the traffic, "
                + "many invalidations that a program invalidates more than it has to."
        ),
        AlertRule(
            name: "HoldfastCacheBusSilent",
            severity: .warning,
            pending: "2m",
            condition: "\(CacheNames.listening) == 0",
            summary: "{{ $labels.instance }} does not learn of changes by other processes.",
            description: "Its caches check their memory against the shared tier instead, which is slower. Check the "
                + "connection to the bus."
        ),
        AlertRule(
            name: "HoldfastCachePartFailing",
            severity: .warning,
            pending: "2m",
            condition: "\(CacheNames.failing) > 0",
            summary: "A part of the cache service of {{ $labels.instance }} does not work ({{ $labels.part }}).",
            description: "It keeps trying, and its log has the reason. Meanwhile processes may serve values that were "
                + "removed, or the source may lack changes."
        ),
        AlertRule(
            name: "HoldfastDeadLetters",
            severity: .critical,
            pending: "5m",
            condition: "\(CacheNames.deadLetters) > 0",
            summary: "The cache {{ $labels.cache }} could not write changes to its source.",
            description: "They are kept until the program writes them again (retryDeadLetters) or gives them up "
                + "(discardDeadLetters). The log has the errors."
        ),
    ]

    /// A file of rules for Prometheus.
    package static var file: String {
        var lines = [
            "# Alert rules for programs that use Holdfast. To check them: promtool check rules FILE",
            "groups:",
            "  - name: holdfast",
            "    rules:",
        ]
        for rule in Self.all {
            lines.append("      - alert: \(rule.name)")
            lines.append("        expr: |-")
            lines += rule.condition.split(separator: "\n").map { "          \($0)" }
            if let pending = rule.pending { lines.append("        for: \(pending)") }
            lines.append("        labels:")
            lines.append("          severity: \(rule.severity.rawValue)")
            lines.append("        annotations:")
            // A string of JSON is one of YAML too.
            lines.append("          summary: \(JSONValue.string(rule.summary).text)")
            lines.append("          description: \(JSONValue.string(rule.description).text)")
        }
        return lines.joined(separator: "\n") + "\n"
    }
}
