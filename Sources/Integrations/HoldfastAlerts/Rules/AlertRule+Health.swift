// SPDX-License-Identifier: Apache-2.0

extension AlertRule {
    /// The rules that follow the verdict on health of `holdfast serve`, with one alert for each problem.
    ///
    /// They leave out the kinds that the server judges by rules of their own, such as ``storeDown`` and ``holderBlocks``,
    /// and the trends of caches. A job that no process runs is left to ``jobNotRun``.
    public static let health = [Self.healthCritical, Self.healthProblem, Self.failuresRepeat]

    /// A critical problem lasts.
    public static let healthCritical = AlertRule(
        "HoldfastHealthCritical",
        when: .value(
            of: Self.failures.where(
                "kind",
                is: "storeUnsafe",
                "deadLetters",
                "workOutlivedLease",
                "renewalsUnanswered",
                "jobOverdue"
            )
        ),
        is: .above(0),
        for: .seconds(30),
        per: ["kind", "subject"]
    ).says(
        "A critical problem of health lasts ({kind}, {subject}).",
        advice: "The admin page shows all problems.",
        nextStep: "holdfast doctor --health",
        severity: .critical
    ).ending(after: Self.storeDown.calm)

    /// A job, a process or a part of the caches has a problem that lasts, or a part cannot be checked.
    public static let healthProblem = AlertRule(
        "HoldfastHealthProblem",
        when: .value(
            of: Self.failures.where(
                "kind",
                is: "tierDown",
                "busSilent",
                "partFailing",
                "deadlock",
                "jobFailed",
                "jobOpenTimes",
                "processSilent",
                "lockLost",
                "unchecked"
            )
        ),
        is: .above(0),
        for: .seconds(30),
        per: ["kind", "subject"]
    ).says(
        "A problem of health lasts ({kind}, {subject}).",
        advice: "The admin page shows all problems.",
        nextStep: "holdfast doctor --health"
    ).ending(after: Self.storeDown.calm)

    /// At least three calls of a kind hang or have failed in a row, or a program has crashed as often, and that goes on.
    ///
    /// A burst of failures counts for 35 s, and so sends no alert.
    public static let failuresRepeat = AlertRule(
        "HoldfastFailuresRepeat",
        when: .value(of: Self.failures.where("kind", is: "requestsFail", "loadsFail", "callsFail", "processCrashes")),
        is: .above(2),
        for: .seconds(45),
        per: ["kind", "subject"]
    ).says(
        "Calls keep failing or hanging, or a program keeps crashing ({kind}, {subject}).",
        advice: "The admin page shows all problems.",
        nextStep: "holdfast doctor --health"
    ).ending(after: Self.storeDown.calm)

    private static let failures = MetricSelector("holdfast_health_failures")
}
