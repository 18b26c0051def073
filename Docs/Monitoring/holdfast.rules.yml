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
          summary: "Work of {{ $labels.job }} lost its lock ({{ $labels.reason }})."
          description: "deadline: no renewal was confirmed in time, or the hold reached atMost. expired: the store does not know the lock any more. forced: an operator took it. Run holdfast doctor, and look for stopped or overloaded processes."
      - alert: HoldfastWorkOutlivedLease
        expr: |-
          sum by (job, store) (increase(holdfast_lock_outlived_total[10m])) > 0
        labels:
          severity: critical
        annotations:
          summary: "Work of {{ $labels.job }} continued after its lease had ended."
          description: "Two holders may have worked at the same time. Check that the work reacts to cancellation, and that what it writes to checks fencing tokens."
      - alert: HoldfastRenewalsUnanswered
        expr: |-
          sum by (job, store) (rate(holdfast_lock_renewals_total{outcome="unknown"}[2m]))
            / sum by (job, store) (rate(holdfast_lock_renewals_total[2m])) > 0.2
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "The {{ $labels.store }} store does not answer renewals of {{ $labels.job }}."
          description: "Locks are lost when about 90 % of their lease is over. Run holdfast doctor."
      - alert: HoldfastDeadlocks
        expr: |-
          sum by (job, store) (increase(holdfast_lock_deadlocks_total[15m])) > 0
        labels:
          severity: warning
        annotations:
          summary: "Programs wait for each other's locks."
          description: "Holdfast ends a deadlock by refusing one of the requests. If it occurs again and again, let the programs take their locks together or in the same order."
      - alert: HoldfastLockWaitSlow
        expr: |-
          histogram_quantile(0.99, sum by (job, store, le) (
            rate(holdfast_lock_wait_seconds_bucket{outcome="waited"}[5m]))) > 5
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "One of 100 requests of {{ $labels.job }} waits for more than 5 s for its lock."
          description: "holdfast ls shows the locks with waiters, and holdfast why NAME who is in the way."
      - alert: HoldfastLockRequestsFail
        expr: |-
          sum by (job, store) (rate(holdfast_lock_acquisitions_total{outcome=~"timeout|failed"}[5m]))
            / sum by (job, store) (rate(holdfast_lock_acquisitions_total[5m])) > 0.05
          and sum by (job, store) (rate(holdfast_lock_acquisitions_total[5m])) > 0.1
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "More than 5 % of the lock requests of {{ $labels.job }} time out or fail."
          description: "The log of the program has the errors. For time-outs, holdfast why NAME shows the holder."
      - alert: HoldfastJobFailed
        expr: |-
          sum by (job, schedule) (increase(holdfast_job_runs_total{outcome=~"failed|timedOut"}[15m])) > 0
        labels:
          severity: warning
        annotations:
          summary: "A run of the scheduled job {{ $labels.schedule }} failed or reached its time limit."
          description: "The run is not repeated. The log of the program that ran it has the error."
      - alert: HoldfastJobNotRun
        expr: |-
          max by (job, schedule) (max_over_time(holdfast_job_due_timestamp_seconds[2d])) < time() - 3600
          or max by (job, schedule) (max_over_time((holdfast_job_due_timestamp_seconds < time())[2d:1m] offset 1h))
            > max by (job, schedule) (
              max_over_time(holdfast_job_last_success_timestamp_seconds[3d]) or 0 * holdfast_job_due_timestamp_seconds)
        for: 5m
        labels:
          severity: critical
        annotations:
          summary: "The scheduled job {{ $labels.schedule }} has not succeeded within an hour of its time."
          description: "It failed, hangs, or no process could run it. holdfast why NAME shows whether it is running, and the logs of the programs have the outcome of each run."
      - alert: HoldfastCacheLoadErrors
        expr: |-
          sum by (job, cache) (rate(holdfast_cache_loads_total{outcome="failed"}[5m]))
            / sum by (job, cache) (rate(holdfast_cache_loads_total{outcome=~"loaded|failed"}[5m])) > 0.1
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "More than 10 % of the loads of the cache {{ $labels.cache }} fail."
          description: "The source behind the cache fails. Entries are served beyond their end if the cache permits it."
      - alert: HoldfastCacheHitRateFell
        expr: |-
          (
            sum by (job, cache) (rate(holdfast_cache_requests_total{result=~"hit|negative|stale"}[10m]))
              / sum by (job, cache) (rate(holdfast_cache_requests_total[10m]))
          ) < 0.8 * (
            sum by (job, cache) (rate(holdfast_cache_requests_total{result=~"hit|negative|stale"}[10m] offset 1d))
              / sum by (job, cache) (rate(holdfast_cache_requests_total[10m] offset 1d))
          )
          and sum by (job, cache) (rate(holdfast_cache_requests_total[10m])) > 1
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: "The hit rate of the cache {{ $labels.cache }} is a fifth lower than a day ago."
          description: "Compare removals by cause: many evictions mean that the memory is too small for the traffic, many invalidations that a program invalidates more than it has to."
      - alert: HoldfastCacheBusSilent
        expr: |-
          holdfast_cache_bus_listening == 0
        for: 2m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} does not learn of changes by other processes."
          description: "Its caches check their memory against the shared tier instead, which is slower. Check the connection to the bus."
      - alert: HoldfastCachePartFailing
        expr: |-
          holdfast_cache_part_failing > 0
        for: 2m
        labels:
          severity: warning
        annotations:
          summary: "A part of the cache service of {{ $labels.instance }} does not work ({{ $labels.part }})."
          description: "It keeps trying, and its log has the reason. Meanwhile processes may serve values that were removed, or the source may lack changes."
      - alert: HoldfastDeadLetters
        expr: |-
          holdfast_cache_dead_letters > 0
        for: 5m
        labels:
          severity: critical
        annotations:
          summary: "The cache {{ $labels.cache }} could not write changes to its source."
          description: "They are kept until the program writes them again (retryDeadLetters) or gives them up (discardDeadLetters). The log has the errors."
