// SPDX-License-Identifier: Apache-2.0

/// The names and dimensions of all cache metrics.
///
/// They do not change between versions.
///
/// Keys are never a dimension, because their number is unlimited. See ``CacheConfiguration/group`` for groups of keys.
package enum CacheNames {
    /// Counter of reads.
    ///
    /// Dimensions: ``cache``, ``result`` (`hit`, `negative`, `stale`, `miss`).
    package static let requestsTotal = "holdfast_cache_requests_total"
    /// Counter of reads that missed and joined a load in progress.
    ///
    /// Dimensions: ``cache``.
    package static let joinsTotal = "holdfast_cache_joins_total"
    /// Counter of stale values that were served.
    ///
    /// Dimensions: ``cache``, ``reason`` (`revalidating`, `error`, `late`, `resting`, `bulkhead`, `lockOutage`,
    /// `tierOutage`).
    package static let staleServesTotal = "holdfast_cache_stale_serves_total"
    /// Counter of loads.
    ///
    /// Dimensions: ``cache``, ``outcome`` (`loaded`, `failed`, `abandoned`, `superseded`, `adjusted`; the last two also
    /// count as loaded, and `adjusted` is ``CacheStatistics/adjustedLoads``).
    package static let loadsTotal = "holdfast_cache_loads_total"
    /// Timer of loads in seconds, including waits for the lock and the tier.
    ///
    /// Dimensions: ``cache``, ``outcome`` (`loaded`, `failed`).
    package static let loadSeconds = "holdfast_cache_load_seconds"
    /// Timer of the steps of loads and changes, in seconds.
    ///
    /// Dimensions: ``cache``, ``step`` (`tierRead`, `tierWrite`, `lockWait`).
    package static let stepSeconds = "holdfast_cache_step_seconds"
    /// Counter of loads without the lock that one process should have.
    ///
    /// Dimensions: ``cache``.
    package static let unlockedFillsTotal = "holdfast_cache_unlocked_fills_total"
    /// Counter of loads that were rejected because too many were in progress.
    ///
    /// Dimensions: ``cache``.
    package static let bulkheadTotal = "holdfast_cache_bulkhead_refusals_total"
    /// Counter of reads of the shared tier.
    ///
    /// Dimensions: ``cache``, ``result`` (`hit`, `miss`, `failed`, `unreadable`; the last also counts as a miss).
    package static let tierRequestsTotal = "holdfast_cache_tier_requests_total"
    /// Counter of values in the shared tier that were not used.
    ///
    /// Dimensions: ``cache``, ``reason`` (the cases of ``ValueRejection``).
    package static let rejectedValuesTotal = "holdfast_cache_rejected_values_total"
    /// Counter of values in the shared tier that were decrypted, which shows the progress of a rotation.
    ///
    /// Dimensions: ``cache``, ``encryptionKey``.
    package static let encryptedReadsTotal = "holdfast_cache_encrypted_reads_total"
    /// Counter of values that could not be written to the shared tier.
    ///
    /// Dimensions: ``cache``.
    package static let unsharedTotal = "holdfast_cache_unshared_total"
    /// Counter of invalidations that did not reach the shared tier.
    ///
    /// Dimensions: ``cache``.
    package static let invalidationFailuresTotal = "holdfast_cache_invalidation_failures_total"
    /// Counter of openings of the circuit breaker of the shared tier.
    ///
    /// Dimensions: ``tier``.
    package static let tierOutagesTotal = "holdfast_cache_tier_outages_total"
    /// Counter of entries that left the memory.
    ///
    /// Dimensions: ``cache``, ``cause`` (`evicted`, `expired`, `invalidated`, `tooHeavy`; the last also counts as
    /// evicted).
    package static let removalsTotal = "holdfast_cache_removals_total"
    /// Counter of reads by groups of keys.
    ///
    /// Dimensions: ``cache``, ``group``, ``result`` as of ``requestsTotal``.
    package static let groupRequestsTotal = "holdfast_cache_group_requests_total"
    /// Counter of loads by groups of keys.
    ///
    /// Dimensions: ``cache``, ``group``, ``outcome`` (`loaded`, `failed`).
    package static let groupLoadsTotal = "holdfast_cache_group_loads_total"
    /// Counter of writes to the source.
    ///
    /// Dimensions: ``cache``, ``outcome`` (`written`, `failed`, which are retried, `parked`).
    package static let writesTotal = "holdfast_cache_writes_total"
    /// Timer of writes to the source.
    ///
    /// Dimensions: ``cache``.
    package static let writeSeconds = "holdfast_cache_write_seconds"
    /// Counter of failed writes and compactions of a journal.
    ///
    /// Dimensions: ``cache``.
    package static let journalFailuresTotal = "holdfast_cache_journal_failures_total"
    /// Gauge of keys with changes that are not written yet.
    ///
    /// Dimensions: ``cache``.
    package static let pendingWrites = "holdfast_cache_pending_writes"
    /// Gauge of dead letters.
    ///
    /// Dimensions: ``cache``.
    package static let deadLetters = "holdfast_cache_dead_letters"
    /// Gauge of entries in memory.
    ///
    /// Dimensions: ``cache``.
    package static let entries = "holdfast_cache_entries"
    /// Gauge of the total weight of the entries in memory.
    ///
    /// Dimensions: ``cache``.
    package static let weight = "holdfast_cache_weight"
    /// Gauge of the largest total weight that the memory holds.
    ///
    /// Dimensions: ``cache``.
    package static let capacity = "holdfast_cache_capacity"
    /// Gauge of the estimated memory of the entries.
    ///
    /// Dimensions: ``cache``, ``limit``.
    package static let bytes = "holdfast_cache_bytes"
    /// Gauge of the capacity of a cache whose capacity is in bytes.
    ///
    /// Dimensions: ``cache``.
    package static let capacityBytes = "holdfast_cache_capacity_bytes"
    /// Gauge of the memory that the shared tier uses, which `holdfast serve` exports.
    ///
    /// Dimensions: ``tier``.
    package static let tierBytes = "holdfast_cache_tier_bytes"
    /// Gauge of the memory that the shared tier may use, if it has a limit, which `holdfast serve` exports.
    ///
    /// Dimensions: ``tier``.
    package static let tierCapacityBytes = "holdfast_cache_tier_capacity_bytes"
    /// Gauge of loads in progress in the service.
    package static let loadsUnderWay = "holdfast_cache_loads_under_way"
    /// Gauge: 1 while messages of other processes arrive, otherwise 0.
    package static let listening = "holdfast_cache_bus_listening"
    /// Gauge of ``CacheReport/feedDelay``.
    package static let feedDelay = "holdfast_cache_feed_delay_seconds"
    /// Gauge of a circuit breaker: 0 when closed, 1 when open, 0.5 while one call tries the service.
    ///
    /// Dimensions: ``service`` (`tier`, `locks`).
    package static let circuit = "holdfast_cache_circuit_open"
    /// Gauge: 1 while a part of the service does not work, otherwise 0.
    ///
    /// Dimensions: ``part``.
    package static let failing = "holdfast_cache_part_failing"

    /// Dimension: the name of the cache.
    package static let cache = "cache"
    /// Dimension: what the capacity of the cache limits (`entries`, `weight`, `bytes`).
    package static let limit = "limit"
    /// Dimension: the result of a read.
    package static let result = "result"
    /// Dimension: the result of a load or write.
    package static let outcome = "outcome"
    /// Dimension: the reason.
    package static let reason = "reason"
    /// Dimension: why an entry left the memory.
    package static let cause = "cause"
    /// Dimension: the step of a load or change.
    package static let step = "step"
    /// Dimension: the id of an encryption key, as 8 hexadecimal digits.
    package static let encryptionKey = "key"
    /// Dimension: the group of keys.
    package static let group = "group"
    /// Dimension: the name of the tier.
    package static let tier = "tier"
    /// Dimension: the service behind a circuit breaker.
    package static let service = "service"
    /// Dimension: a ``CachePart``.
    package static let part = "part"
}
