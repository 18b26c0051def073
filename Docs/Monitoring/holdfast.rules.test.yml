# Tests of the alert rules. To run them: promtool test rules holdfast.rules.test.yml
rule_files: [holdfast.rules.yml]
evaluation_interval: 1m
tests:
  # HoldfastLockLost. A service that stops gives its locks back, which is no loss.
  - interval: 1m
    input_series:
      - series: 'holdfast_lock_losses_total{job="shop",store="redis",reason="deadline"}'
        values: '0x5 1x30'
      - series: 'holdfast_lock_losses_total{job="shop",store="redis",reason="stopped"}'
        values: '0x5 9x30'
    promql_expr_test:
      - expr: ALERTS{alertname="HoldfastLockLost",alertstate="firing"}
        eval_time: 2m
        exp_samples: []
      - expr: ALERTS{alertname="HoldfastLockLost",alertstate="firing"}
        eval_time: 8m
        exp_samples:
          - labels: 'ALERTS{alertname="HoldfastLockLost",alertstate="firing",job="shop",store="redis",reason="deadline",severity="warning"}'
            value: 1
  # HoldfastWorkOutlivedLease.
  - interval: 1m
    input_series:
      - series: 'holdfast_lock_outlived_total{job="shop",store="redis"}'
        values: '0x5 1x30'
    promql_expr_test:
      - expr: ALERTS{alertname="HoldfastWorkOutlivedLease",alertstate="firing"}
        eval_time: 2m
        exp_samples: []
      - expr: ALERTS{alertname="HoldfastWorkOutlivedLease",alertstate="firing"}
        eval_time: 8m
        exp_samples:
          - labels: 'ALERTS{alertname="HoldfastWorkOutlivedLease",alertstate="firing",job="shop",store="redis",severity="critical"}'
            value: 1
  # HoldfastRenewalsUnanswered.
  - interval: 1m
    input_series:
      - series: 'holdfast_lock_renewals_total{job="shop",store="redis",outcome="renewed"}'
        values: '0+60x30'
      - series: 'holdfast_lock_renewals_total{job="shop",store="redis",outcome="unknown"}'
        values: '0x3 0+30x30'
    promql_expr_test:
      - expr: ALERTS{alertname="HoldfastRenewalsUnanswered",alertstate="firing"}
        eval_time: 2m
        exp_samples: []
      - expr: ALERTS{alertname="HoldfastRenewalsUnanswered",alertstate="firing"}
        eval_time: 8m
        exp_samples:
          - labels: 'ALERTS{alertname="HoldfastRenewalsUnanswered",alertstate="firing",job="shop",store="redis",severity="critical"}'
            value: 1
  # HoldfastDeadlocks.
  - interval: 1m
    input_series:
      - series: 'holdfast_lock_deadlocks_total{job="shop",store="redis"}'
        values: '0x5 1x30'
    promql_expr_test:
      - expr: ALERTS{alertname="HoldfastDeadlocks",alertstate="firing"}
        eval_time: 2m
        exp_samples: []
      - expr: ALERTS{alertname="HoldfastDeadlocks",alertstate="firing"}
        eval_time: 8m
        exp_samples:
          - labels: 'ALERTS{alertname="HoldfastDeadlocks",alertstate="firing",job="shop",store="redis",severity="warning"}'
            value: 1
  # HoldfastLockWaitSlow. 50 of 60 waits take between 5 and 10 s.
  - interval: 1m
    input_series:
      - series: 'holdfast_lock_wait_seconds_bucket{job="shop",store="redis",mode="exclusive",outcome="waited",le="5.0"}'
        values: '0+10x30'
      - series: 'holdfast_lock_wait_seconds_bucket{job="shop",store="redis",mode="exclusive",outcome="waited",le="10.0"}'
        values: '0+60x30'
      - series: 'holdfast_lock_wait_seconds_bucket{job="shop",store="redis",mode="exclusive",outcome="waited",le="+Inf"}'
        values: '0+60x30'
    promql_expr_test:
      - expr: ALERTS{alertname="HoldfastLockWaitSlow",alertstate="firing"}
        eval_time: 2m
        exp_samples: []
      - expr: ALERTS{alertname="HoldfastLockWaitSlow",alertstate="firing"}
        eval_time: 25m
        exp_samples:
          - labels: 'ALERTS{alertname="HoldfastLockWaitSlow",alertstate="firing",job="shop",store="redis",severity="warning"}'
            value: 1
  # HoldfastLockRequestsFail. One of 11 requests times out.
  - interval: 1m
    input_series:
      - series: 'holdfast_lock_acquisitions_total{job="shop",store="redis",mode="exclusive",outcome="free"}'
        values: '0+60x30'
      - series: 'holdfast_lock_acquisitions_total{job="shop",store="redis",mode="exclusive",outcome="timeout"}'
        values: '0+6x30'
    promql_expr_test:
      - expr: ALERTS{alertname="HoldfastLockRequestsFail",alertstate="firing"}
        eval_time: 2m
        exp_samples: []
      - expr: ALERTS{alertname="HoldfastLockRequestsFail",alertstate="firing"}
        eval_time: 15m
        exp_samples:
          - labels: 'ALERTS{alertname="HoldfastLockRequestsFail",alertstate="firing",job="shop",store="redis",severity="warning"}'
            value: 1
  # HoldfastCacheLoadErrors. One of 7 loads fails.
  - interval: 1m
    input_series:
      - series: 'holdfast_cache_loads_total{job="shop",cache="pages",outcome="loaded"}'
        values: '0+60x30'
      - series: 'holdfast_cache_loads_total{job="shop",cache="pages",outcome="failed"}'
        values: '0+10x30'
    promql_expr_test:
      - expr: ALERTS{alertname="HoldfastCacheLoadErrors",alertstate="firing"}
        eval_time: 2m
        exp_samples: []
      - expr: ALERTS{alertname="HoldfastCacheLoadErrors",alertstate="firing"}
        eval_time: 15m
        exp_samples:
          - labels: 'ALERTS{alertname="HoldfastCacheLoadErrors",alertstate="firing",job="shop",cache="pages",severity="warning"}'
            value: 1
  # HoldfastCacheBusSilent.
  - interval: 1m
    input_series:
      - series: 'holdfast_cache_bus_listening{job="shop",instance="a"}'
        values: '1x3 0x30'
      - series: 'holdfast_cache_bus_listening{job="shop",instance="b"}'
        values: '1x33'
    promql_expr_test:
      - expr: ALERTS{alertname="HoldfastCacheBusSilent",alertstate="firing"}
        eval_time: 2m
        exp_samples: []
      - expr: ALERTS{alertname="HoldfastCacheBusSilent",alertstate="firing"}
        eval_time: 8m
        exp_samples:
          - labels: 'ALERTS{alertname="HoldfastCacheBusSilent",alertstate="firing",job="shop",instance="a",severity="warning"}'
            value: 1
  # HoldfastCachePartFailing.
  - interval: 1m
    input_series:
      - series: 'holdfast_cache_part_failing{job="shop",instance="a",part="bus"}'
        values: '0x3 1x30'
      - series: 'holdfast_cache_part_failing{job="shop",instance="a",part="tier"}'
        values: '0x33'
    promql_expr_test:
      - expr: ALERTS{alertname="HoldfastCachePartFailing",alertstate="firing"}
        eval_time: 2m
        exp_samples: []
      - expr: ALERTS{alertname="HoldfastCachePartFailing",alertstate="firing"}
        eval_time: 8m
        exp_samples:
          - labels: 'ALERTS{alertname="HoldfastCachePartFailing",alertstate="firing",job="shop",instance="a",part="bus",severity="warning"}'
            value: 1
  # HoldfastDeadLetters.
  - interval: 1m
    input_series:
      - series: 'holdfast_cache_dead_letters{job="shop",instance="a",cache="pages"}'
        values: '0x3 2x30'
      - series: 'holdfast_cache_dead_letters{job="shop",instance="a",cache="users"}'
        values: '0x33'
    promql_expr_test:
      - expr: ALERTS{alertname="HoldfastDeadLetters",alertstate="firing"}
        eval_time: 2m
        exp_samples: []
      - expr: ALERTS{alertname="HoldfastDeadLetters",alertstate="firing"}
        eval_time: 12m
        exp_samples:
          - labels: 'ALERTS{alertname="HoldfastDeadLetters",alertstate="firing",job="shop",instance="a",cache="pages",severity="critical"}'
            value: 1
  # HoldfastCacheHitRateFell. A day of 90 % hits, then 50 %.
  # HoldfastCacheLoadsSlow. Loads of pages become slow after that day; those of users always are.
  - interval: 1m
    input_series:
      - series: 'holdfast_cache_load_seconds_bucket{job="shop",cache="pages",le="1.0"}'
        values: '0+100x1500 150000x100'
      - series: 'holdfast_cache_load_seconds_bucket{job="shop",cache="pages",le="5.0"}'
        values: '0+100x1601'
      - series: 'holdfast_cache_load_seconds_bucket{job="shop",cache="pages",le="+Inf"}'
        values: '0+100x1601'
      - series: 'holdfast_cache_load_seconds_bucket{job="shop",cache="users",le="1.0"}'
        values: '0x1601'
      - series: 'holdfast_cache_load_seconds_bucket{job="shop",cache="users",le="5.0"}'
        values: '0+100x1601'
      - series: 'holdfast_cache_load_seconds_bucket{job="shop",cache="users",le="+Inf"}'
        values: '0+100x1601'
      - series: 'holdfast_cache_requests_total{job="shop",cache="pages",result="hit"}'
        values: '0+900x1500 1350000+500x100'
      - series: 'holdfast_cache_requests_total{job="shop",cache="pages",result="miss"}'
        values: '0+100x1500 150000+500x100'
    promql_expr_test:
      - expr: ALERTS{alertname="HoldfastCacheHitRateFell",alertstate="firing"}
        eval_time: 25h
        exp_samples: []
      - expr: ALERTS{alertname="HoldfastCacheHitRateFell",alertstate="firing"}
        eval_time: 26h30m
        exp_samples:
          - labels: 'ALERTS{alertname="HoldfastCacheHitRateFell",alertstate="firing",job="shop",cache="pages",severity="warning"}'
            value: 1
      - expr: ALERTS{alertname="HoldfastCacheLoadsSlow",alertstate="firing"}
        eval_time: 25h
        exp_samples: []
      - expr: ALERTS{alertname="HoldfastCacheLoadsSlow",alertstate="firing"}
        eval_time: 26h
        exp_samples:
          - labels: 'ALERTS{alertname="HoldfastCacheLoadsSlow",alertstate="firing",job="shop",cache="pages",severity="warning"}'
            value: 1
  # HoldfastJobFailed. Only the process that ran the job counts.
  - interval: 1m
    input_series:
      - series: 'holdfast_job_runs_total{job="shop",schedule="nightly",outcome="timedOut"}'
        values: '0x5 1x30'
      - series: 'holdfast_job_runs_total{job="shop",schedule="other",outcome="failedElsewhere"}'
        values: '0x5 1x30'
    promql_expr_test:
      - expr: ALERTS{alertname="HoldfastJobFailed",alertstate="firing"}
        eval_time: 2m
        exp_samples: []
      - expr: ALERTS{alertname="HoldfastJobFailed",alertstate="firing"}
        eval_time: 8m
        exp_samples:
          - labels: 'ALERTS{alertname="HoldfastJobFailed",alertstate="firing",job="shop",schedule="nightly",severity="warning"}'
            value: 1
  # HoldfastJobNotRun. All jobs are due after ten minutes.
  - interval: 1m
    input_series:
      # It succeeds on a, which then goes away; b is cut off from the store.
      - series: 'holdfast_job_due_timestamp_seconds{job="shop",schedule="well",instance="a"}'
        values: '600x14 87000x5'
      - series: 'holdfast_job_last_success_timestamp_seconds{job="shop",schedule="well",instance="a"}'
        values: '_x15 900x5'
      - series: 'holdfast_job_due_timestamp_seconds{job="shop",schedule="well",instance="b"}'
        values: '600x100'
      - series: 'holdfast_job_due_timestamp_seconds{job="shop",schedule="never",instance="a"}'
        values: '600x100'
      - series: 'holdfast_job_due_timestamp_seconds{job="shop",schedule="gone",instance="a"}'
        values: '600x2'
      # It fails, and its process is restarted.
      - series: 'holdfast_job_due_timestamp_seconds{job="shop",schedule="restarted",instance="a"}'
        values: '600x14 87000x85'
      # It is unscheduled after a failure; an earlier replica has gone.
      - series: 'holdfast_job_due_timestamp_seconds{job="shop",schedule="unscheduled",instance="a"}'
        values: '600x14 64092211200x85'
      - series: 'holdfast_job_due_timestamp_seconds{job="shop",schedule="unscheduled",instance="b"}'
        values: '600x2'
      # Only one replica has unscheduled it, and it fails on the other.
      - series: 'holdfast_job_due_timestamp_seconds{job="shop",schedule="kept",instance="a"}'
        values: '600x2 64092211200x97'
      - series: 'holdfast_job_due_timestamp_seconds{job="shop",schedule="kept",instance="b"}'
        values: '600x100'
    promql_expr_test:
      - expr: ALERTS{alertname="HoldfastJobNotRun",alertstate="firing"}
        eval_time: 65m
        exp_samples: []
      - expr: count by (schedule) (ALERTS{alertname="HoldfastJobNotRun",alertstate="firing"})
        eval_time: 90m
        exp_samples:
          - labels: '{schedule="never"}'
            value: 1
          - labels: '{schedule="gone"}'
            value: 1
          - labels: '{schedule="restarted"}'
            value: 1
          - labels: '{schedule="kept"}'
            value: 1
  # HoldfastStoreDown. Server b misses the store in one scrape only.
  - interval: 1m
    input_series:
      - series: 'holdfast_store_up{job="serve",instance="a",store="redis"}'
        values: '1x3 0x30'
      - series: 'holdfast_store_up{job="serve",instance="b",store="redis"}'
        values: '1x5 0 1x30'
    promql_expr_test:
      - expr: ALERTS{alertname="HoldfastStoreDown",alertstate="firing"}
        eval_time: 4m
        exp_samples: []
      - expr: ALERTS{alertname="HoldfastStoreDown",alertstate="firing"}
        eval_time: 6m
        exp_samples:
          - labels: 'ALERTS{alertname="HoldfastStoreDown",alertstate="firing",job="serve",instance="a",store="redis",severity="critical"}'
            value: 1
  # HoldfastSurveyStale. The figures of b are old because its store is down, which has its own alert.
  - interval: 1m
    input_series:
      - series: 'holdfast_lock_survey_age_seconds{job="serve",instance="a",store="redis"}'
        values: '0+60x30'
      - series: 'holdfast_store_up{job="serve",instance="a",store="redis"}'
        values: '1x30'
      - series: 'holdfast_lock_survey_age_seconds{job="serve",instance="b",store="redis"}'
        values: '0+60x30'
      - series: 'holdfast_store_up{job="serve",instance="b",store="redis"}'
        values: '0x30'
    promql_expr_test:
      - expr: ALERTS{alertname="HoldfastSurveyStale",alertstate="firing"}
        eval_time: 3m
        exp_samples: []
      - expr: ALERTS{alertname="HoldfastSurveyStale",alertstate="firing"}
        eval_time: 5m
        exp_samples:
          - labels: 'ALERTS{alertname="HoldfastSurveyStale",alertstate="firing",job="serve",instance="a",store="redis",severity="warning"}'
            value: 1
  # HoldfastLockWaitLong. Two servers that see the same wait do not add it up.
  - interval: 1m
    input_series:
      - series: 'holdfast_lock_oldest_wait_seconds{job="serve",instance="a",store="redis"}'
        values: '0+60x30'
      - series: 'holdfast_lock_oldest_wait_seconds{job="serve",instance="b",store="redis"}'
        values: '0+60x9 0x20'
    promql_expr_test:
      - expr: ALERTS{alertname="HoldfastLockWaitLong",alertstate="firing"}
        eval_time: 9m
        exp_samples: []
      - expr: ALERTS{alertname="HoldfastLockWaitLong",alertstate="firing"}
        eval_time: 13m
        exp_samples:
          - labels: 'ALERTS{alertname="HoldfastLockWaitLong",alertstate="firing",job="serve",instance="a",store="redis",severity="warning"}'
            value: 1
  # HoldfastHolderBlocks.
  - interval: 1m
    input_series:
      - series: 'holdfast_lock_oldest_blocker_seconds{job="serve",instance="a",store="redis"}'
        values: '0+60x30'
    promql_expr_test:
      - expr: ALERTS{alertname="HoldfastHolderBlocks",alertstate="firing"}
        eval_time: 20m
        exp_samples: []
      - expr: ALERTS{alertname="HoldfastHolderBlocks",alertstate="firing"}
        eval_time: 22m
        exp_samples:
          - labels: 'ALERTS{alertname="HoldfastHolderBlocks",alertstate="firing",job="serve",instance="a",store="redis",severity="warning"}'
            value: 1
  # HoldfastCacheStoreUnavailable. The circuit breaker tries the tier now and then.
  - interval: 1m
    input_series:
      - series: 'holdfast_cache_circuit_open{job="shop",instance="a",service="tier"}'
        values: '0x3 1 0.5 1x30'
      - series: 'holdfast_cache_circuit_open{job="shop",instance="a",service="locks"}'
        values: '0x33'
    promql_expr_test:
      - expr: ALERTS{alertname="HoldfastCacheStoreUnavailable",alertstate="firing"}
        eval_time: 2m
        exp_samples: []
      - expr: ALERTS{alertname="HoldfastCacheStoreUnavailable",alertstate="firing"}
        eval_time: 6m
        exp_samples:
          - labels: 'ALERTS{alertname="HoldfastCacheStoreUnavailable",alertstate="firing",job="shop",instance="a",service="tier",severity="warning"}'
            value: 1
  # HoldfastCacheMemoryFull. Both caches are full, and few reads of users evict an entry.
  - interval: 1m
    input_series:
      - series: 'holdfast_cache_weight{job="shop",instance="a",cache="pages"}'
        values: '999x40'
      - series: 'holdfast_cache_capacity{job="shop",instance="a",cache="pages"}'
        values: '1000x40'
      - series: 'holdfast_cache_requests_total{job="shop",instance="a",cache="pages",result="miss"}'
        values: '0+600x40'
      - series: 'holdfast_cache_removals_total{job="shop",instance="a",cache="pages",cause="evicted"}'
        values: '0+540x40'
      - series: 'holdfast_cache_weight{job="shop",instance="a",cache="users"}'
        values: '999x40'
      - series: 'holdfast_cache_capacity{job="shop",instance="a",cache="users"}'
        values: '1000x40'
      - series: 'holdfast_cache_requests_total{job="shop",instance="a",cache="users",result="miss"}'
        values: '0+600x40'
      - series: 'holdfast_cache_removals_total{job="shop",instance="a",cache="users",cause="evicted"}'
        values: '0+60x40'
    promql_expr_test:
      - expr: ALERTS{alertname="HoldfastCacheMemoryFull",alertstate="firing"}
        eval_time: 25m
        exp_samples: []
      - expr: ALERTS{alertname="HoldfastCacheMemoryFull",alertstate="firing"}
        eval_time: 40m
        exp_samples:
          - labels: 'ALERTS{alertname="HoldfastCacheMemoryFull",alertstate="firing",job="shop",instance="a",cache="pages",severity="warning"}'
            value: 1
  # HoldfastCacheMemoryLarge. A cache may take the bytes that it was given, and each process is judged apart.
  - interval: 1m
    input_series:
      - series: 'holdfast_cache_bytes{job="shop",instance="a",cache="pages",limit="entries"}'
        values: '2000000000x20'
      - series: 'holdfast_cache_bytes{job="shop",instance="b",cache="pages",limit="entries"}'
        values: '900000000x20'
      - series: 'holdfast_cache_bytes{job="shop",instance="a",cache="images",limit="bytes"}'
        values: '4000000000x20'
    promql_expr_test:
      - expr: ALERTS{alertname="HoldfastCacheMemoryLarge",alertstate="firing"}
        eval_time: 8m
        exp_samples: []
      - expr: ALERTS{alertname="HoldfastCacheMemoryLarge",alertstate="firing"}
        eval_time: 12m
        exp_samples:
          - labels: 'ALERTS{alertname="HoldfastCacheMemoryLarge",alertstate="firing",job="shop",instance="a",cache="pages",limit="entries",severity="warning"}'
            value: 1
  # HoldfastCacheTierFull. A capacity of 0 is no limit.
  - interval: 1m
    input_series:
      - series: 'holdfast_cache_tier_bytes{job="serve",instance="a",tier="redis"}'
        values: '800x5 950x30'
      - series: 'holdfast_cache_tier_capacity_bytes{job="serve",instance="a",tier="redis"}'
        values: '1000x36'
      - series: 'holdfast_cache_tier_bytes{job="serve",instance="b",tier="redis"}'
        values: '950x36'
      - series: 'holdfast_cache_tier_capacity_bytes{job="serve",instance="b",tier="redis"}'
        values: '0x36'
    promql_expr_test:
      - expr: ALERTS{alertname="HoldfastCacheTierFull",alertstate="firing"}
        eval_time: 18m
        exp_samples: []
      - expr: ALERTS{alertname="HoldfastCacheTierFull",alertstate="firing"}
        eval_time: 25m
        exp_samples:
          - labels: 'ALERTS{alertname="HoldfastCacheTierFull",alertstate="firing",job="serve",instance="a",tier="redis",severity="warning"}'
            value: 1
  # HoldfastHealthCritical.
  - interval: 1m
    input_series:
      - series: 'holdfast_health_failures{job="holdfast",kind="deadLetters",subject="cache shop"}'
        values: '0x5 1x30'
    promql_expr_test:
      - expr: count(ALERTS{alertname="HoldfastHealthCritical",alertstate="firing"})
        eval_time: 2m
        exp_samples: []
      - expr: count(ALERTS{alertname="HoldfastHealthCritical",alertstate="firing"})
        eval_time: 9m
        exp_samples:
          - labels: '{}'
            value: 1
  # HoldfastHealthProblem.
  - interval: 1m
    input_series:
      - series: 'holdfast_health_failures{job="holdfast",kind="jobFailed",subject="job nightly"}'
        values: '0x5 1x30'
    promql_expr_test:
      - expr: count(ALERTS{alertname="HoldfastHealthProblem",alertstate="firing"})
        eval_time: 2m
        exp_samples: []
      - expr: count(ALERTS{alertname="HoldfastHealthProblem",alertstate="firing"})
        eval_time: 9m
        exp_samples:
          - labels: '{}'
            value: 1
  # HoldfastFailuresRepeat: two failures are too few.
  - interval: 1m
    input_series:
      - series: 'holdfast_health_failures{job="holdfast",kind="loadsFail",subject="cache shop"}'
        values: '2x5 3x30'
    promql_expr_test:
      - expr: count(ALERTS{alertname="HoldfastFailuresRepeat",alertstate="firing"})
        eval_time: 4m
        exp_samples: []
      - expr: count(ALERTS{alertname="HoldfastFailuresRepeat",alertstate="firing"})
        eval_time: 9m
        exp_samples:
          - labels: '{}'
            value: 1
