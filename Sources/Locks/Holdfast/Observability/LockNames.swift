// SPDX-License-Identifier: Apache-2.0

/// The names of metrics, log keys and spans.
///
/// They are part of the stable API.
public enum LockNames {
    /// Timer: seconds from the call to the grant.
    ///
    /// Dimensions: ``store``, ``mode``, ``outcome``.
    package static let waitSeconds = "holdfast_lock_wait_seconds"
    /// Timer: seconds from the grant to the release.
    ///
    /// Dimensions: ``store``, ``mode``.
    package static let heldSeconds = "holdfast_lock_held_seconds"
    /// Counter: calls that request a lock.
    ///
    /// Dimensions: ``store``, ``mode``, ``outcome`` (`free`, `waited`, `reentered`, `resumed`, `busy`, `timeout`,
    /// `deadlock`, `cancelled`, `failed`).
    public static let acquisitionsTotal = "holdfast_lock_acquisitions_total"
    /// Counter: releases.
    ///
    /// Dimensions: ``store``, ``outcome`` (`released`, `alreadyLost`, `unknown`).
    package static let releasesTotal = "holdfast_lock_releases_total"
    /// Counter: renewals of single leases.
    ///
    /// Dimensions: ``store``, ``outcome`` (`renewed`, `lost`, `unknown`).
    package static let renewalsTotal = "holdfast_lock_renewals_total"
    /// Timer: seconds for a batch of renewals.
    ///
    /// Dimensions: ``store``.
    package static let renewalSeconds = "holdfast_lock_renewal_seconds"
    /// Counter: locks that were lost while in use.
    ///
    /// Dimensions: ``store``, ``reason``.
    package static let lossesTotal = "holdfast_lock_losses_total"
    /// Counter: requests to release a lock.
    ///
    /// Dimensions: ``store``.
    package static let revocationsTotal = "holdfast_lock_revocations_total"
    /// Counter: leases that were destroyed without a release.
    ///
    /// Dimensions: ``store``.
    package static let abandonedTotal = "holdfast_lock_abandoned_total"
    /// Counter: work that continued after its lease had expired.
    ///
    /// Dimensions: ``store``.
    package static let outlivedTotal = "holdfast_lock_outlived_total"
    /// Counter: releases and withdrawals that failed and are repeated.
    ///
    /// Dimensions: ``store``.
    package static let cleanUpFailuresTotal = "holdfast_lock_cleanup_failures_total"
    /// Counter: deadlocks found by this process, whether ended or only reported.
    ///
    /// Dimensions: ``store``.
    package static let deadlocksTotal = "holdfast_lock_deadlocks_total"
    /// Counter: upgrades and downgrades.
    ///
    /// Dimensions: ``store``, ``mode`` (the new one).
    package static let conversionsTotal = "holdfast_lock_conversions_total"
    /// Counter: interruptions of a store's signals.
    ///
    /// Dimensions: ``store``.
    package static let interruptionsTotal = "holdfast_lock_signal_interruptions_total"

    /// Timer: seconds for a call of the store.
    ///
    /// Dimensions: ``store``, ``call`` (the cases of ``StoreCall/Operation``), ``outcome`` (`answered`, `failed`).
    package static let storeCallSeconds = "holdfast_store_call_seconds"

    /// Gauge: the holders of all locks of a store, as a survey saw them.
    ///
    /// Dimensions: ``store``.
    public static let holders = "holdfast_lock_holders"
    /// Gauge: the requests that wait for locks of a store, as a survey saw them.
    ///
    /// Dimensions: ``store``.
    public static let waiters = "holdfast_lock_waiters"
    /// Gauge: the longest time that one of these requests has been waiting, in seconds.
    ///
    /// Dimensions: ``store``.
    package static let oldestWaitSeconds = "holdfast_lock_oldest_wait_seconds"
    /// Gauge: the longest time that a holder has had a lock for which others wait, in seconds.
    ///
    /// Dimensions: ``store``.
    package static let oldestBlockerSeconds = "holdfast_lock_oldest_blocker_seconds"
    /// Gauge: the seconds since the last complete survey, or since the start if there was none.
    ///
    /// Dimensions: ``store``.
    package static let surveyAgeSeconds = "holdfast_lock_survey_age_seconds"
    /// Gauge: 1 while the store works, otherwise 0.
    ///
    /// Dimensions: ``store``.
    package static let storeUp = "holdfast_store_up"

    /// A gauge of `holdfast serve`: 1 for the verdict on health, and 0 for the three others.
    ///
    /// Dimensions: `status`, which is `well`, `unknown`, `warning` or `critical`.
    public static let health = "holdfast_health"

    /// A gauge of `holdfast serve`: the number of problems behind ``health``.
    ///
    /// Dimensions: `kind`.
    package static let healthProblems = "holdfast_health_problems"

    /// A gauge of `holdfast serve`: how many failures in a row stand behind one problem; 1 for a state that lasts.
    ///
    /// Dimensions: `kind`, and `subject`, which names a job, cache or process, but no lock.
    package static let healthFailures = "holdfast_health_failures"

    /// Counter: what became of the times of a schedule.
    ///
    /// Dimensions: ``store``, ``schedule``, ``outcome`` (the cases of ``JobEvent/Outcome``).
    package static let jobRunsTotal = "holdfast_job_runs_total"
    /// Gauge: ``JobEvent/lastSuccess`` in seconds since 1970.
    ///
    /// Dimensions: ``store``, ``schedule``.
    package static let jobLastSuccess = "holdfast_job_last_success_timestamp_seconds"
    /// Gauge: ``JobEvent/due`` in seconds since 1970.
    ///
    /// Dimensions: ``store``, ``schedule``.
    package static let jobDue = "holdfast_job_due_timestamp_seconds"
    /// Gauge of `holdfast serve`: for how long a job should have succeeded, by the record of its schedule; otherwise 0.
    ///
    /// Dimensions: ``store``, ``schedule``.
    package static let jobLateSeconds = "holdfast_job_late_seconds"
    /// Gauge of `holdfast serve`: 1 while a job runs, otherwise 0.
    ///
    /// Dimensions: ``store``, ``schedule``.
    package static let jobRunning = "holdfast_job_running"

    /// Gauge: always 1.
    ///
    /// Dimensions: ``version``. Observers of locks and of caches export it, so that it finds all programs that use
    /// Holdfast.
    package static let buildInfo = "holdfast_build_info"
    /// Counter: commands that a server has answered.
    ///
    /// Dimensions: ``client``.
    package static let networkCommandsTotal = "holdfast_network_commands_total"
    /// Counter: writes to the socket of a server.
    ///
    /// Dimensions: ``client``.
    package static let networkRoundTripsTotal = "holdfast_network_round_trips_total"
    /// Counter: bytes that were sent to servers.
    ///
    /// Dimensions: ``client``.
    package static let networkSentBytesTotal = "holdfast_network_sent_bytes_total"
    /// Counter: bytes that were received from servers.
    ///
    /// Dimensions: ``client``.
    package static let networkReceivedBytesTotal = "holdfast_network_received_bytes_total"

    /// Dimension: the short name of the store.
    ///
    /// Resources are not a dimension, because their number is unbounded.
    public static let store = "store"
    /// Dimension: the operation of the store.
    public static let call = "call"
    /// Dimension: the lock mode without its parameter.
    public static let mode = "mode"
    /// Dimension: the result of the operation.
    public static let outcome = "outcome"
    /// Dimension: the reason of a loss.
    public static let reason = "reason"
    /// Dimension: the name of a scheduled job.
    public static let schedule = "schedule"
    /// Dimension: the kind of network client, such as `redis`.
    public static let client = "client"
    /// Dimension: the version of Holdfast.
    public static let version = "version"

    /// Log key and span attribute: the resource.
    public static let resource = "lock.resource"
    /// Log key and span attribute: the lock mode.
    package static let lockMode = "lock.mode"
    /// Log key and span attribute: the owner.
    public static let owner = "lock.owner"
    /// Log key and span attribute: the fencing token.
    public static let fencingToken = "lock.fencing_token"
    /// Log key and span attribute: the result of the operation.
    package static let lockOutcome = "lock.outcome"
    /// Log key: the reason of a loss.
    package static let lossReason = "lock.loss.reason"
    /// Log key: the waiting time in seconds.
    package static let waitDuration = "lock.wait.duration"
    /// Log key: how long the lock was held, in seconds.
    package static let heldDuration = "lock.held.duration"
    /// Log key: the time of the schedule that a run is for.
    package static let jobTime = "job.time"
    /// Log key: what became of that time.
    package static let jobOutcome = "job.outcome"
    /// Log key: how long the run took, in seconds.
    package static let jobDuration = "job.duration"
    /// Log key: the error.
    public static let error = "error"

    /// Span: from the call to the grant.
    package static let acquireSpan = "lock.acquire"
    /// Span: from the call to the change of mode.
    package static let convertSpan = "lock.convert"
    /// Span: from the grant to the release.
    package static let holdSpan = "lock.hold"
}
