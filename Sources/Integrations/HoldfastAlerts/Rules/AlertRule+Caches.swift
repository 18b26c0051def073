// SPDX-License-Identifier: Apache-2.0

extension AlertRule {
    /// The rules for caches.
    public static let caches = [
        Self.cacheLoadErrors, Self.cacheLoadsSlow, Self.cacheHitRateFell, Self.cacheMemoryFull, Self.cacheMemoryLarge,
        Self.cacheTierFull, Self.cacheBusSilent, Self.cacheStoreUnavailable, Self.cachePartFailing, Self.deadLetters,
    ]

    /// Loads fail.
    public static let cacheLoadErrors = AlertRule(
        "HoldfastCacheLoadErrors",
        when: .share(
            of: MetricSelector("holdfast_cache_loads_total").where("outcome", is: "failed"),
            in: MetricSelector("holdfast_cache_loads_total").where("outcome", is: "loaded", "failed"),
            within: .seconds(300)
        ),
        is: .above(0.1),
        for: .seconds(300),
        per: ["cache"]
    ).says(
        "Loads of the cache {cache} fail.",
        advice: "The source behind the cache fails. Entries are served beyond their end if the cache permits it.",
        nextStep: "look for the errors in the log of the program"
    )

    private static let loadTime = AlertMeasure.percentile(
        95,
        of: "holdfast_cache_load_seconds",
        within: .seconds(300)
    )

    /// Loads take more than a second, and twice as long as on the day before.
    public static let cacheLoadsSlow = AlertRule(
        "HoldfastCacheLoadsSlow",
        when: Self.loadTime,
        is: .above(1),
        for: .seconds(600),
        per: ["cache"]
    ).provided(.rise(of: Self.loadTime, fromAverageOf: .seconds(86_400)), is: .above(1)).says(
        "Loads of the cache {cache} take twice as long as usual.",
        advice: "The source behind the cache is slow, or loads wait for their lock or for the shared tier.",
        nextStep: "holdfast doctor"
    )

    private static let reads: MetricSelector = "holdfast_cache_requests_total"

    /// The hit rate is a fifth lower than on the day before.
    ///
    /// There is no fixed limit, because each cache has a hit rate of its own that is normal.
    public static let cacheHitRateFell = AlertRule(
        "HoldfastCacheHitRateFell",
        when: .fall(
            of: .share(
                of: Self.reads.where("result", is: "hit", "negative", "stale"),
                in: Self.reads,
                within: .seconds(600),
                minimumRate: 1
            ),
            fromAverageOf: .seconds(86_400)
        ),
        is: .above(0.2),
        for: .seconds(900),
        per: ["cache"]
    ).says(
        "The hit rate of the cache {cache} is lower than on the day before.",
        advice: "Compare removals by cause: many evictions mean that the memory is too small for the traffic, many "
            + "invalidations that a program invalidates more than it has to.",
        nextStep: "holdfast cache stats {cache}"
    )

    /// The memory is full, and most reads evict an entry.
    ///
    /// A full memory alone is normal.
    public static let cacheMemoryFull = AlertRule(
        "HoldfastCacheMemoryFull",
        when: .ratio(of: "holdfast_cache_weight", to: "holdfast_cache_capacity"),
        is: .above(0.95, until: 0.9),
        for: .seconds(1800),
        per: ["cache"]
    ).provided(
        .share(
            of: MetricSelector("holdfast_cache_removals_total").where("cause", is: "evicted"),
            in: Self.reads,
            within: .seconds(600),
            minimumRate: 1
        ),
        is: .above(0.5)
    ).says(
        "The memory of the cache {cache} is full, and most reads evict an entry.",
        advice: "Entries leave before they are read again. Raise the capacity of the cache, or keep smaller values.",
        nextStep: "holdfast cache stats {cache}"
    )

    /// A cache takes more than 1 GiB of a process, and only the number of its entries is limited.
    ///
    /// A cache with a capacity in bytes may take what it was given; ``cacheMemoryFull`` says when that is too little.
    public static let cacheMemoryLarge = AlertRule(
        "HoldfastCacheMemoryLarge",
        when: .value(of: MetricSelector("holdfast_cache_bytes").where("limit", is: "entries")),
        is: .above(1_073_741_824),
        for: .seconds(600),
        per: ["cache"]
    ).says(
        "The cache {cache} takes much memory, and nothing limits its bytes.",
        advice: "Its capacity counts entries, so larger values can exhaust the memory of the process. Give it a "
            + "capacity in bytes.",
        nextStep: "holdfast profile"
    )

    /// The shared tier uses more than 90 % of the memory that it may use.
    ///
    /// `holdfast serve` exports the metrics.
    public static let cacheTierFull = AlertRule(
        "HoldfastCacheTierFull",
        when: .ratio(of: "holdfast_cache_tier_bytes", to: "holdfast_cache_tier_capacity_bytes"),
        is: .above(0.9, until: 0.85),
        for: .seconds(900),
        per: ["tier"]
    ).provided(
        .value(of: MetricSelector("holdfast_cache_tier_capacity_bytes").where("evicts", isNot: "true")),
        is: .above(0)
    ).says(
        "The memory of the shared tier {tier} is nearly full.",
        advice: "At its limit it refuses new values and locks. Give it more memory, shorten times "
            + "to live, or compress values.",
        nextStep: "holdfast profile"
    )

    /// The process does not learn of changes by others.
    public static let cacheBusSilent = AlertRule(
        "HoldfastCacheBusSilent",
        when: .value(of: "holdfast_cache_bus_listening"),
        is: .below(1),
        for: .seconds(120),
        per: ["job", "instance"]
    ).says(
        "The program does not learn of changes by other processes.",
        advice: "Its caches check their memory against the shared tier instead, which is slower. Check the connection "
            + "to the bus.",
        nextStep: "holdfast doctor"
    )

    /// The store behind the caches does not answer.
    public static let cacheStoreUnavailable = AlertRule(
        "HoldfastCacheStoreUnavailable",
        when: .value(of: "holdfast_cache_circuit_open"),
        is: .above(0),
        for: .seconds(120),
        per: ["service"]
    ).says(
        "The store behind the caches does not answer ({service}).",
        advice: "tier: each process loads for itself. locks: several processes can load one entry at the same time.",
        nextStep: "holdfast doctor"
    )

    /// The tier, the bus, a journal or the source does not work, or removals have not reached the tier.
    public static let cachePartFailing = AlertRule(
        "HoldfastCachePartFailing",
        when: .value(of: "holdfast_cache_part_failing"),
        is: .above(0),
        for: .seconds(120),
        per: ["part"]
    ).says(
        "A part of the cache service does not work ({part}).",
        advice:
            "The service keeps trying. Meanwhile processes may serve values that were removed, or the source may lack "
            + "changes. If the part is reports, only operators lack figures.",
        nextStep: "look for the reason in the log of the program"
    )

    /// Changes could not be written to the source.
    public static let deadLetters = AlertRule(
        "HoldfastDeadLetters",
        when: .value(of: "holdfast_cache_dead_letters"),
        is: .above(0),
        for: .seconds(300),
        per: ["cache"]
    ).says(
        "The cache {cache} could not write changes to its source.",
        advice: "They are kept until the program writes them again (retryDeadLetters) or gives them up "
            + "(discardDeadLetters).",
        nextStep: "look for the errors in the log of the program",
        severity: .critical
    )
}
