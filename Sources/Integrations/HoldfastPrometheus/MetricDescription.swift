// SPDX-License-Identifier: Apache-2.0

/// What is known about the metrics of Holdfast before they are recorded.
///
/// The names are those of `LockNames` and `CacheNames`. They are repeated here so that programs which only lock do not
/// compile the cache.
package enum MetricDescription {
    /// The descriptions by name.
    package static let texts: [String: String] = [
        "holdfast_build_info": "Always 1, with the version of Holdfast.",
        "holdfast_lock_wait_seconds": "Time from the call to the grant of a lock or its failure.",
        "holdfast_lock_held_seconds": "Time from the grant of a lock to its release.",
        "holdfast_lock_acquisitions_total": "Calls that request a lock, by outcome.",
        "holdfast_lock_releases_total": "Releases, by outcome.",
        "holdfast_lock_renewals_total": "Renewals of single leases, by outcome.",
        "holdfast_lock_renewal_seconds": "Time for a batch of renewals.",
        "holdfast_lock_losses_total": "Locks that were lost while in use.",
        "holdfast_lock_revocations_total": "Requests to release a lock.",
        "holdfast_lock_abandoned_total": "Leases that were destroyed without a release.",
        "holdfast_lock_outlived_total": "Work that continued after its lease had expired.",
        "holdfast_lock_cleanup_failures_total": "Releases and withdrawals that failed and are repeated.",
        "holdfast_lock_deadlocks_total": "Deadlocks found by this process.",
        "holdfast_lock_conversions_total": "Upgrades and downgrades, by new mode.",
        "holdfast_lock_signal_interruptions_total": "Interruptions of the signals of a store.",
        "holdfast_lock_holders": "Holders of all locks of the store.",
        "holdfast_lock_waiters": "Requests that wait for locks of the store.",
        "holdfast_lock_oldest_wait_seconds": "The longest time that a request has been waiting.",
        "holdfast_lock_oldest_blocker_seconds": "The longest time that a holder has had a lock for which others wait.",
        "holdfast_lock_survey_age_seconds": "Time since the locks of the store were last read.",
        "holdfast_health": "1 for the verdict on health, otherwise 0.",
        "holdfast_health_failures": "Failures in a row behind one problem of health.",
        "holdfast_health_problems": "Problems behind the verdict on health.",
        "holdfast_store_up": "1 while the store works, otherwise 0.",
        "holdfast_job_runs_total": "Times of a schedule, by what became of them.",
        "holdfast_job_last_success_timestamp_seconds": "When a scheduled job was last seen to succeed.",
        "holdfast_job_late_seconds": "For how long a scheduled job should have succeeded.",
        "holdfast_job_running": "Whether a scheduled job runs now.",
        "holdfast_job_due_timestamp_seconds": "The first time of a schedule after the last success of its job.",
        "holdfast_store_call_seconds": "Time for a call of the store, by call and outcome.",
        "holdfast_network_commands_total": "Commands that a server has answered, by client.",
        "holdfast_network_round_trips_total": "Writes to the socket of a server, by client.",
        "holdfast_network_sent_bytes_total": "Bytes that were sent to servers, by client.",
        "holdfast_network_received_bytes_total": "Bytes that were received from servers, by client.",
        "holdfast_redis_command_seconds": "Time from sending a Redis command to its reply.",
        "holdfast_redis_sent_bytes_total": "Bytes of Redis commands, by command.",
        "holdfast_redis_received_bytes_total": "Bytes of Redis replies, by command.",
        "holdfast_cache_requests_total": "Reads of a cache, by result.",
        "holdfast_cache_joins_total": "Reads that missed and joined a load in progress.",
        "holdfast_cache_stale_serves_total": "Stale values that were served, by reason.",
        "holdfast_cache_loads_total": "Loads, by outcome.",
        "holdfast_cache_load_seconds": "Time of loads, with waits for the lock and the tier.",
        "holdfast_cache_step_seconds": "Time of the steps of loads and changes.",
        "holdfast_cache_unlocked_fills_total": "Loads without the lock that one process should have.",
        "holdfast_cache_bulkhead_refusals_total": "Loads that were rejected because too many were in progress.",
        "holdfast_cache_tier_requests_total": "Reads of the shared tier, by result.",
        "holdfast_cache_rejected_values_total": "Values of the shared tier that were not used, by reason.",
        "holdfast_cache_encrypted_reads_total": "Values of the shared tier that were decrypted, by key.",
        "holdfast_cache_unshared_total": "Values that could not be written to the shared tier.",
        "holdfast_cache_invalidation_failures_total": "Invalidations that did not reach the shared tier.",
        "holdfast_cache_tier_outages_total": "Openings of the circuit breaker of the shared tier.",
        "holdfast_cache_removals_total": "Entries that left the memory, by cause.",
        "holdfast_cache_group_requests_total": "Reads of a group of keys, by result.",
        "holdfast_cache_group_loads_total": "Loads of a group of keys, by outcome.",
        "holdfast_cache_writes_total": "Writes to the source, by outcome.",
        "holdfast_cache_write_seconds": "Time of writes to the source.",
        "holdfast_cache_journal_failures_total": "Failed writes and compactions of a journal.",
        "holdfast_cache_pending_writes": "Keys with changes that are not written yet.",
        "holdfast_cache_dead_letters": "Changes that were given up and wait for an operator.",
        "holdfast_cache_entries": "Entries in memory.",
        "holdfast_cache_weight": "The total weight of the entries in memory.",
        "holdfast_cache_capacity": "The largest total weight that the memory holds.",
        "holdfast_cache_bytes": "The estimated memory of the entries, and what the capacity of the cache limits.",
        "holdfast_cache_capacity_bytes": "The capacity of a cache whose capacity is in bytes.",
        "holdfast_cache_tier_bytes": "The memory that the shared tier uses.",
        "holdfast_cache_tier_capacity_bytes": "The memory that the shared tier may use.",
        "holdfast_cache_loads_under_way": "Loads in progress.",
        "holdfast_cache_bus_listening": "1 while messages of other processes arrive, otherwise 0.",
        "holdfast_cache_feed_delay_seconds":
            "For how long a change feed has been trying to read or deliver its changes.",
        "holdfast_cache_part_failing": "1 while a part of the cache service does not work, otherwise 0.",
        "holdfast_cache_circuit_open": "A circuit breaker: 0 closed, 1 open, 0.5 while one call tries the service.",
    ]

    /// The buckets of timers that measure longer times than usual, in seconds.
    static let buckets: [String: [Double]] = [
        "holdfast_lock_held_seconds": [0.01, 0.1, 1, 5, 10, 30, 60, 300, 900, 3600, 14_400]
    ]
}
