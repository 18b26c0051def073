// SPDX-License-Identifier: Apache-2.0

extension AlertRule {
    /// The rules for locks and caches.
    ///
    /// Those that `holdfast monitoring export` also writes for Prometheus have the same names and limits.
    public static let builtIn = Self.locks + Self.caches

    /// The rules for locks and scheduled jobs.
    public static let locks = [
        Self.lockLost, Self.workOutlivedLease, Self.renewalsUnanswered, Self.deadlocks, Self.lockWaitSlow,
        Self.lockWaitLong, Self.lockRequestsFail, Self.jobFailed,
    ]

    /// Work lost its lock while it ran.
    public static let lockLost = AlertRule(
        "HoldfastLockLost",
        when: .increase(
            of: MetricSelector("holdfast_lock_losses_total").where("reason", isNot: "stopped"),
            within: .seconds(600)
        ),
        is: .above(0),
        per: ["store", "reason"]
    ).says(
        "Work lost its lock ({reason}).",
        advice: "deadline: no renewal was confirmed in time, or the hold reached atMost. "
            + "expired: the store does not know the lock any more. "
            + "forced: an operator took it. Look for stopped or overloaded processes.",
        nextStep: "holdfast doctor"
    )

    /// Work continued after its lease had ended.
    public static let workOutlivedLease = AlertRule(
        "HoldfastWorkOutlivedLease",
        when: .increase(of: "holdfast_lock_outlived_total", within: .seconds(600)),
        is: .above(0),
        per: ["store"]
    ).says(
        "Work continued after its lease had ended.",
        advice: "Two holders may have worked at the same time. Check that the work reacts to cancellation, and that "
            + "what it writes to checks fencing tokens.",
        nextStep: "holdfast ls",
        severity: .critical
    )

    /// The store does not answer renewals.
    public static let renewalsUnanswered = AlertRule(
        "HoldfastRenewalsUnanswered",
        when: .share(
            of: MetricSelector("holdfast_lock_renewals_total").where("outcome", is: "unknown"),
            in: "holdfast_lock_renewals_total",
            within: .seconds(120)
        ),
        is: .above(0.2),
        for: .seconds(60),
        per: ["store"]
    ).says(
        "The {store} store does not answer renewals.",
        advice: "Locks are lost when about 90 % of their lease is over.",
        nextStep: "holdfast doctor",
        severity: .critical
    )

    /// Programs wait for each other's locks.
    public static let deadlocks = AlertRule(
        "HoldfastDeadlocks",
        when: .increase(of: "holdfast_lock_deadlocks_total", within: .seconds(900)),
        is: .above(0),
        per: ["store"]
    ).says(
        "Programs wait for each other's locks.",
        advice: "Holdfast ends a deadlock by refusing one of the requests. If it occurs again and again, let the "
            + "programs take their locks together or in the same order.",
        nextStep: "holdfast graph"
    )

    /// One of 100 requests waits for more than 5 s.
    public static let lockWaitSlow = AlertRule(
        "HoldfastLockWaitSlow",
        when: .percentile(
            99,
            of: MetricSelector("holdfast_lock_wait_seconds").where("outcome", is: "waited"),
            within: .seconds(300)
        ),
        is: .above(5),
        for: .seconds(600),
        per: ["store"]
    ).says(
        "One of 100 requests waits too long for its lock.",
        advice: "Somebody holds a lock for longer than usual, or more programs need it. holdfast why NAME shows who is "
            + "in the way.",
        nextStep: "holdfast top --list blockers"
    )

    /// A request has been waiting for more than ten minutes.
    ///
    /// `holdfast serve` exports the metric.
    public static let lockWaitLong = AlertRule(
        "HoldfastLockWaitLong",
        when: .value(of: "holdfast_lock_oldest_wait_seconds"),
        is: .above(600),
        for: .seconds(60),
        per: ["store"]
    ).says(
        "A request has been waiting for a lock for a long time.",
        advice: "Its holder may hang. holdfast why NAME shows who is in the way, and holdfast revoke NAME asks it to "
            + "release the lock.",
        nextStep: "holdfast top --list blockers"
    )

    /// Lock requests time out or fail.
    public static let lockRequestsFail = AlertRule(
        "HoldfastLockRequestsFail",
        when: .share(
            of: MetricSelector("holdfast_lock_acquisitions_total").where("outcome", is: "timeout", "failed"),
            in: "holdfast_lock_acquisitions_total",
            within: .seconds(300),
            minimumRate: 0.1
        ),
        is: .above(0.05),
        for: .seconds(300),
        per: ["store"]
    ).says(
        "Lock requests time out or fail.",
        advice: "The log of the program has the errors. For time-outs, holdfast why NAME shows the holder.",
        nextStep: "holdfast doctor"
    )

    /// A run of a scheduled job failed or reached its time limit.
    public static let jobFailed = AlertRule(
        "HoldfastJobFailed",
        when: .increase(
            of: MetricSelector("holdfast_job_runs_total").where("outcome", is: "failed", "timedOut"),
            within: .seconds(900)
        ),
        is: .above(0),
        per: ["schedule"]
    ).says(
        "A run of the scheduled job {schedule} failed or reached its time limit.",
        advice: "The run is not repeated. The log of the program has the error.",
        nextStep: "holdfast ls"
    )

    /// The rule with texts for people.
    func says(
        _ summary: String,
        advice: String,
        nextStep: String,
        severity: AlertSeverity = .warning
    ) -> AlertRule {
        var rule = self
        rule.summary = summary
        rule.advice = advice
        rule.nextStep = nextStep
        rule.severity = severity
        return rule
    }
}
