# Alert rules for programs that use Holdfast. To check them: promtool check rules FILE
groups:
  - name: holdfast
    rules:
      - alert: HoldfastLockLost
        expr: |-
          sum by (job, store, reason) (increase(holdfast_lock_losses_total{reason!="stopped"}[10m])) > 0
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.job }}: Work lost its lock ({{ $labels.reason }})."
          description: "deadline: no renewal was confirmed in time, or the hold reached atMost. expired: the store does not know the lock any more. forced: an operator took it. Look for stopped or overloaded processes. Next step: holdfast doctor"
      - alert: HoldfastWorkOutlivedLease
        expr: |-
          sum by (job, store) (increase(holdfast_lock_outlived_total[10m])) > 0
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.job }}: Work continued after its lease had ended."
          description: "Two holders may have worked at the same time. Check that the work reacts to cancellation, and that what it writes to checks fencing tokens. Next step: holdfast ls"
      - alert: HoldfastRenewalsUnanswered
        expr: |-
          sum by (job, store) (rate(holdfast_lock_renewals_total{outcome="unknown"}[2m]))
            / sum by (job, store) (rate(holdfast_lock_renewals_total[2m])) > 0.2
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.job }}: The {{ $labels.store }} store does not answer renewals."
          description: "Locks are lost when about 90 % of their lease is over. Next step: holdfast doctor"
      - alert: HoldfastDeadlocks
        expr: |-
          sum by (job, store) (increase(holdfast_lock_deadlocks_total[15m])) > 0
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.job }}: Programs wait for each other's locks."
          description: "Holdfast ends a deadlock by refusing one of the requests. If it occurs again and again, let the programs take their locks together or in the same order. Next step: holdfast graph"
      - alert: HoldfastLockWaitSlow
        expr: |-
          histogram_quantile(0.99, sum by (job, store, le) (rate(holdfast_lock_wait_seconds_bucket{outcome="waited"}[5m]))) > 5
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.job }}: One of 100 requests waits too long for its lock."
          description: "Somebody holds a lock for longer than usual, or more programs need it. holdfast why NAME shows who is in the way. Next step: holdfast top --list blockers"
      - alert: HoldfastLockWaitLong
        expr: |-
          holdfast_lock_oldest_wait_seconds > 600
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }}: A request has been waiting for a lock for a long time."
          description: "Its holder may hang. holdfast why NAME shows who is in the way, and holdfast revoke NAME asks it to release the lock. Next step: holdfast top --list blockers"
      - alert: HoldfastLockRequestsFail
        expr: |-
          sum by (job, store) (rate(holdfast_lock_acquisitions_total{outcome=~"failed|timeout"}[5m]))
            / sum by (job, store) (rate(holdfast_lock_acquisitions_total[5m])) > 0.05
          and on (job, store) sum by (job, store) (rate(holdfast_lock_acquisitions_total[5m])) >= 0.1
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.job }}: Lock requests time out or fail."
          description: "The log of the program has the errors. For time-outs, holdfast why NAME shows the holder. Next step: holdfast doctor"
      - alert: HoldfastJobFailed
        expr: |-
          sum by (job, schedule) (increase(holdfast_job_runs_total{outcome=~"failed|timedOut"}[15m])) > 0
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.job }}: A run of the scheduled job {{ $labels.schedule }} failed or reached its time limit."
          description: "Its record has the error. holdfast jobs --retry NAME repeats the run. Next step: holdfast jobs"
      - alert: HoldfastStoreDown
        expr: |-
          holdfast_store_up < 1
        for: 30s
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.instance }}: The {{ $labels.store }} store does not grant locks."
          description: "It does not answer, or refuses requests. Holders may lose their locks when their leases end. The log of the server has the cause. Next step: holdfast doctor"
      - alert: HoldfastSurveyStale
        expr: |-
          holdfast_lock_survey_age_seconds > 120
          and on (job, store, instance) holdfast_store_up > 0
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }}: The locks of the {{ $labels.store }} store have not been read for a long time."
          description: "The figures of holders and waiters are old or missing, so a holder that hangs causes no alert. The store may refuse to list its locks, or have too many. Next step: holdfast ls"
      - alert: HoldfastHolderBlocks
        expr: |-
          holdfast_lock_oldest_blocker_seconds > 900
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }}: A holder has had its lock for a long time, and others wait for it."
          description: "It renews its lease, but its work may hang. holdfast revoke NAME stops a command; restart a service. Next step: holdfast top --list blockers"
      - alert: HoldfastJobNotRun
        expr: |-
          max by (job, schedule) (last_over_time(holdfast_job_due_timestamp_seconds[2d])) < time() - 3600
            unless on (schedule) holdfast_job_late_seconds == 0
          or max by (job, schedule) (max_over_time((holdfast_job_due_timestamp_seconds < time())[2d:1m] offset 1h))
            > max by (job, schedule) (
              max_over_time(holdfast_job_last_success_timestamp_seconds[3d]) or 0 * holdfast_job_due_timestamp_seconds)
            unless on (schedule) holdfast_job_late_seconds == 0
            unless on (job, schedule) (last_over_time(holdfast_job_due_timestamp_seconds[2d]) > 6e10 unless on (job, schedule) holdfast_job_due_timestamp_seconds < 6e10)
        for: 5m
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.job }}: The scheduled job {{ $labels.schedule }} has not succeeded within an hour of its time."
          description: "It failed, hangs, or no process could run it. The logs of the programs have the outcome of each run. Next step: holdfast jobs {{ $labels.schedule }}"
      - alert: HoldfastCacheLoadErrors
        expr: |-
          sum by (job, cache) (rate(holdfast_cache_loads_total{outcome="failed"}[5m]))
            / sum by (job, cache) (rate(holdfast_cache_loads_total{outcome=~"failed|loaded"}[5m])) > 0.1
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.job }}: Loads of the cache {{ $labels.cache }} fail."
          description: "The source behind the cache fails. Entries are served beyond their end if the cache permits it. Next step: look for the errors in the log of the program"
      - alert: HoldfastCacheLoadsSlow
        expr: |-
          histogram_quantile(0.95, sum by (job, cache, le) (rate(holdfast_cache_load_seconds_bucket[5m]))) > 1
          and on (job, cache) (histogram_quantile(0.95, sum by (job, cache, le) (rate(holdfast_cache_load_seconds_bucket[5m]))))
          / (histogram_quantile(0.95, sum by (job, cache, le) (rate(holdfast_cache_load_seconds_bucket[5m] offset 1d)))) - 1 > 1
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.job }}: Loads of the cache {{ $labels.cache }} take twice as long as usual."
          description: "The source behind the cache is slow, or loads wait for their lock or for the shared tier. Next step: holdfast doctor"
      - alert: HoldfastCacheHitRateFell
        expr: |-
          1 - (sum by (job, cache) (rate(holdfast_cache_requests_total{result=~"hit|negative|stale"}[10m]))
            / sum by (job, cache) (rate(holdfast_cache_requests_total[10m])))
          / (sum by (job, cache) (rate(holdfast_cache_requests_total{result=~"hit|negative|stale"}[10m] offset 1d))
            / sum by (job, cache) (rate(holdfast_cache_requests_total[10m] offset 1d))) > 0.2
          and on (job, cache) sum by (job, cache) (rate(holdfast_cache_requests_total[10m])) >= 1
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.job }}: The hit rate of the cache {{ $labels.cache }} is lower than on the day before."
          description: "Compare removals by cause: many evictions mean that the memory is too small for the traffic, many invalidations that a program invalidates more than it has to. Next step: holdfast cache stats {{ $labels.cache }}"
      - alert: HoldfastCacheMemoryFull
        expr: |-
          holdfast_cache_weight / holdfast_cache_capacity > 0.95
          and on (job, cache) sum by (job, cache) (rate(holdfast_cache_removals_total{cause="evicted"}[10m]))
            / sum by (job, cache) (rate(holdfast_cache_requests_total[10m])) > 0.5
          and on (job, cache) sum by (job, cache) (rate(holdfast_cache_requests_total[10m])) >= 1
        for: 30m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.job }}: The memory of the cache {{ $labels.cache }} is full, and most reads evict an entry."
          description: "Entries leave before they are read again. Raise the capacity of the cache, or keep smaller values. Next step: holdfast cache stats {{ $labels.cache }}"
      - alert: HoldfastCacheMemoryLarge
        expr: |-
          holdfast_cache_bytes{limit="entries"} > 1073741824
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }}: The cache {{ $labels.cache }} takes much memory, and nothing limits its bytes."
          description: "Its capacity counts entries, so larger values can exhaust the memory of the process. Give it a capacity in bytes. Next step: holdfast profile"
      - alert: HoldfastCacheTierFull
        expr: |-
          holdfast_cache_tier_bytes / holdfast_cache_tier_capacity_bytes > 0.9
          and on (job, tier, instance) holdfast_cache_tier_capacity_bytes{evicts!="true"} > 0
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }}: The memory of the shared tier {{ $labels.tier }} is nearly full."
          description: "At its limit it refuses new values and locks. Give it more memory, shorten times to live, or compress values. Next step: holdfast profile"
      - alert: HoldfastCacheBusSilent
        expr: |-
          holdfast_cache_bus_listening < 1
        for: 2m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }}: The program does not learn of changes by other processes."
          description: "Its caches check their memory against the shared tier instead, which is slower. Check the connection to the bus. Next step: holdfast doctor"
      - alert: HoldfastCacheStoreUnavailable
        expr: |-
          holdfast_cache_circuit_open > 0
        for: 2m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }}: The store behind the caches does not answer ({{ $labels.service }})."
          description: "tier: each process loads for itself. locks: several processes can load one entry at the same time. Next step: holdfast doctor"
      - alert: HoldfastCachePartFailing
        expr: |-
          holdfast_cache_part_failing > 0
        for: 2m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }}: A part of the cache service does not work ({{ $labels.part }})."
          description: "The service keeps trying. Meanwhile processes may serve values that were removed, or the source may lack changes. If the part is reports, only operators lack figures. Next step: look for the reason in the log of the program"
      - alert: HoldfastDeadLetters
        expr: |-
          holdfast_cache_dead_letters > 0
        for: 5m
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.instance }}: The cache {{ $labels.cache }} could not write changes to its source."
          description: "They are kept until the program writes them again (retryDeadLetters) or gives them up (discardDeadLetters). Next step: look for the errors in the log of the program"
      - alert: HoldfastHealthCritical
        expr: |-
          holdfast_health_failures{kind=~"deadLetters|jobOverdue|renewalsUnanswered|storeUnsafe|workOutlivedLease"} > 0
        for: 30s
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.instance }}: A critical problem of health lasts ({{ $labels.kind }}, {{ $labels.subject }})."
          description: "The admin page shows all problems. Next step: holdfast doctor --health"
      - alert: HoldfastHealthProblem
        expr: |-
          holdfast_health_failures{kind=~"busSilent|deadlock|jobFailed|jobOpenTimes|lockLost|partFailing|processSilent|tierDown|unchecked"} > 0
        for: 30s
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }}: A problem of health lasts ({{ $labels.kind }}, {{ $labels.subject }})."
          description: "The admin page shows all problems. Next step: holdfast doctor --health"
      - alert: HoldfastFailuresRepeat
        expr: |-
          holdfast_health_failures{kind=~"callsFail|loadsFail|processCrashes|requestsFail"} > 2
        for: 45s
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }}: Calls keep failing or hanging, or a program keeps crashing ({{ $labels.kind }}, {{ $labels.subject }})."
          description: "The admin page shows all problems. Next step: holdfast doctor --health"
