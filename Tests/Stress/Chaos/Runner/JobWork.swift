// SPDX-License-Identifier: Apache-2.0

import CacheTestSupport
import Foundation
import Holdfast
import HoldfastTestSupport
import HoldfastTesting

/// The work of a worker that must be done once: messages that are delivered many times, and a schedule.
struct JobWork: Sendable {
    /// The seconds between two times of the schedule.
    static let interval = 2
    /// Longer than most faults, so that a job keeps its lock while the store does not answer.
    static let lease = Duration.seconds(4)

    let worker: Worker
    let locks: LockService
    let name: Resource

    /// The name of the run of a schedule at a time.
    static func job(of schedule: Resource, at time: Date) -> String { "\(schedule.name)/\(time.formatted(.iso8601))" }

    /// Handles the newest message or one of the last five seconds, and returns whether that has succeeded.
    func consume() async -> Bool {
        let newest = Int(self.worker.order.shared.now / .milliseconds(50))
        let job = "\(self.name.name)/\(max(0, newest - (self.worker.random(2) == 0 ? 0 : self.worker.random(100))))"
        do {
            let options = LockOptions(lease: Self.lease)
            let run = try await self.locks.once(Resource(job), keptFor: .seconds(300), options: options) { lease in
                (end: try await self.perform(job, under: lease, for: 0...40), lease: lease)
            }
            if let run {
                if .now < run.lease.validUntil { self.worker.journal.record(.completed(job: job, at: run.end)) }
            } else {
                self.worker.journal.record(.skipped(job: job))
            }
            return true
        } catch {
            self.worker.examine(error, of: self.name)
            return false
        }
    }

    /// Runs the schedule until the task is cancelled; no fault may end it.
    func runSchedule(every interval: Int = Self.interval) async {
        typealias Run = (job: String, end: ContinuousClock.Instant, lease: Lease)
        let (runs, finished) = AsyncStream<Run>.makeStream()
        await withDiscardingTaskGroup { group in
            group.addTask {
                for await run in runs where await Self.isKeptToTheEnd(run.lease) {
                    self.worker.journal.record(.completed(job: run.job, at: run.end))
                }
            }
            defer { finished.finish() }
            do {
                try await self.locks.runScheduled(
                    self.name,
                    every: .interval(.seconds(interval)),
                    options: ScheduleOptions(lease: Self.lease)
                ) {
                    let job = Self.job(of: self.name, at: $0.time)
                    finished.yield((job, try await self.perform(job, under: $0.lease, for: 0...1500), $0.lease))
                }
                if !Task.isCancelled { throw Failure("it returned") }
            } catch {
                if !Task.isCancelled { self.worker.journal.record(.failed("the schedule has ended: \(error)")) }
            }
        }
    }

    /// Lets the schedule run, pauses it, and asks for a run; returns whether all of that has succeeded.
    func operate() async -> Bool {
        let control = JobControl(of: self.name, on: self.locks)
        do {
            try await control.setPaused(false, by: self.worker.order.name, reason: nil)
            try await Task.sleep(for: self.worker.milliseconds(100...3000))
            try await control.setPaused(true, by: self.worker.order.name, reason: "chaos")
            let request = try await control.run(isRetry: false)
            let since = ContinuousClock.now
            let job = Self.job(of: self.name, at: Date(timeIntervalSince1970: Double(request.time ?? 0)))
            try await Task.sleep(for: .milliseconds(2500))
            self.worker.journal.record(.heldBack(schedule: self.name.name, since: since, except: job))
            return true
        } catch {
            if !(error is JobControl.Refusal) { self.worker.examine(error, of: self.name) }
            return false
        }
    }

    /// Does the work, and returns when it has finished.
    private func perform(_ job: String, under lease: Lease, for milliseconds: ClosedRange<Int>) async throws
        -> ContinuousClock.Instant
    {
        let start = ContinuousClock.now
        try lease.checkValid()
        self.worker.journal.record(.started(job: job), at: start)
        try await Task.sleep(for: self.worker.milliseconds(milliseconds))
        let end = ContinuousClock.now
        self.worker.journal.record(.finished(job: job), at: end)
        return end
    }

    private static func isKeptToTheEnd(_ lease: Lease) async -> Bool {
        for await event in lease.events {
            if case .lost = event { return false }
            if case .released(let reply) = event { return reply != .alreadyLost && .now < lease.validUntil }
        }
        return false
    }
}

/// Records the reasons why a time of the schedule has no completed run.
struct ReasonObserver: JobObserver {
    let journal: Journal

    func observe(_ event: LockEvent) {}

    func observe(job event: JobEvent) {
        guard let run = event.run else { return }
        if run.outcome == .failed { self.journal.record(.givenUp(job: JobWork.job(of: event.name, at: run.time))) }
        guard run.outcome == .missed else { return }
        // One report stands for all times that have passed.
        for time in stride(from: run.time, through: .now, by: Double(JobWork.interval)) {
            self.journal.record(.missed(job: JobWork.job(of: event.name, at: time)))
        }
    }
}
