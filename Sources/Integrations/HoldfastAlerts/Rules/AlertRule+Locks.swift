// SPDX-License-Identifier: Apache-2.0

extension AlertRule {
    /// The rules for locks and caches.
    ///
    /// `holdfast monitoring export` writes the same rules for Prometheus.
    public static let builtIn = Self.locks + Self.caches + Self.health

    /// The rules for locks and scheduled jobs.
    public static let locks = [
        Self.lockLost, Self.workOutlivedLease, Self.renewalsUnanswered, Self.deadlocks, Self.lockWaitSlow,
        Self.lockWaitLong, Self.lockRequestsFail, Self.jobFailed, Self.storeDown, Self.surveyStale, Self.holderBlocks,
        Self.jobNotRun,
    ]

    /// The store does not grant locks.
    ///
    /// `holdfast serve` exports the metric.
    public static let storeDown = AlertRule(
        "HoldfastStoreDown",
        when: .value(of: "holdfast_store_up"),
        is: .below(1),
        for: .seconds(30),
        per: ["store"]
    ).says(
        "The {store} store does not grant locks.",
        advice: "It does not answer, or refuses requests. Holders may lose their locks when their leases end. The log "
            + "of the server has the cause.",
        nextStep: "holdfast doctor",
        severity: .critical
    ).ending(after: .seconds(30))

    /// The store grants locks, but they have not been read for two minutes.
    ///
    /// `holdfast serve` exports the metrics.
    public static let surveyStale = AlertRule(
        "HoldfastSurveyStale",
        when: .value(of: "holdfast_lock_survey_age_seconds"),
        is: .above(120),
        for: .seconds(60),
        per: ["store"]
    ).provided(.value(of: "holdfast_store_up"), is: .above(0)).says(
        "The locks of the {store} store have not been read for a long time.",
        advice: "The figures of holders and waiters are old or missing, so a holder that hangs causes no alert. The "
            + "store may refuse to list its locks, or have too many.",
        nextStep: "holdfast ls"
    )

    /// A holder has had its lock for more than 15 minutes, and others wait for it.
    ///
    /// Unlike ``lockWaitLong``, it also fires if the waiters give up and others come. `holdfast serve` exports the metric.
    public static let holderBlocks = AlertRule(
        "HoldfastHolderBlocks",
        when: .value(of: "holdfast_lock_oldest_blocker_seconds"),
        is: .above(900),
        for: .seconds(300),
        per: ["store"]
    ).says(
        "A holder has had its lock for a long time, and others wait for it.",
        advice: "It renews its lease, but its work may hang. holdfast revoke NAME stops a command; restart a service.",
        nextStep: "holdfast top --list blockers"
    )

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
        advice: "Its record has the error. holdfast jobs --retry NAME repeats the run.",
        nextStep: "holdfast jobs"
    )

    /// A scheduled job has not succeeded within an hour of its time.
    ///
    /// `holdfast serve` evaluates it by the records of the store. Prometheus also uses the metrics of the programs.
    public static var jobNotRun: AlertRule {
        let (due, success) = ("holdfast_job_due_timestamp_seconds", "holdfast_job_last_success_timestamp_seconds")
        var rule = AlertRule(
            "HoldfastJobNotRun",
            when: .value(of: "holdfast_job_late_seconds"),
            is: .above(3600),
            for: .seconds(300),
            per: ["schedule"]
        )
        // The first condition holds even if no process is left. A restart moves the due time on, so the second one
        // remembers the times that were seen to be due, and compares them with the last success.
        // Only the record tells of a run within its own limit, and of a pause after a failure.
        // An unscheduled job is due in the year 4001.
        rule.query = """
            max by (job, schedule) (last_over_time(\(due)[2d])) < time() - 3600
              unless on (schedule) holdfast_job_late_seconds == 0
            or max by (job, schedule) (max_over_time((\(due) < time())[2d:1m] offset 1h))
              > max by (job, schedule) (
                max_over_time(\(success)[3d]) or 0 * \(due))
              unless on (schedule) holdfast_job_late_seconds == 0
              unless on (job, schedule) (last_over_time(\(due)[2d]) > 6e10 unless on (job, schedule) \(due) < 6e10)
            """
        return rule.says(
            "The scheduled job {schedule} has not succeeded within an hour of its time.",
            advice:
                "It failed, hangs, or no process could run it. The logs of the programs have the outcome of each run.",
            nextStep: "holdfast jobs {schedule}",
            severity: .critical
        )
    }

    /// The rule with a second condition.
    func provided(_ measure: AlertMeasure, is limit: AlertLimit) -> AlertRule {
        var rule = self
        rule.provided = Condition(measure, is: limit)
        return rule
    }

    /// The rule with another time for which the condition must be over.
    func ending(after calm: Duration) -> AlertRule {
        var rule = self
        rule.calm = calm
        return rule
    }

    /// The rule with a summary and advice for operators.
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
