// SPDX-License-Identifier: Apache-2.0

#if Hummingbird
import Holdfast
import HoldfastAccess
import HoldfastAudit
import HoldfastCore
import HoldfastSystem
import HoldfastViews
import Hummingbird

/// The routes for scheduled jobs.
extension LockAPI {
    /// The schedules that the caller may see.
    func jobs(_ call: APICall) async throws -> Response {
        try call.caller.requireSome(.seeNames)
        let pattern = ResourcePattern(call.request.parameter("pattern") ?? "*")
        let jobs = try await self.feed.jobs.latest().filter { job in
            pattern.matches(job.name) && (try? call.caller.require(.seeNames, on: job.name)) != nil
        }
        let coverage = Coverage(.complete, age: self.feed.jobs.age)
        return Response(json: .object(["jobs": .array(jobs.map(JobView.json)), "coverage": coverage.json]))
    }

    /// Asks for a run, and answers when a process has begun it.
    func runJob(_ call: APICall, isRetry: Bool) async throws -> Response {
        try await self.control(call, as: isRetry ? .jobRetry : .jobRun, takesTime: true) { job, body in
            let slot = try self.calls.take(for: call.caller.client.name)
            defer { slot.release() }
            let request = try await job.run(isRetry: isRetry, for: body.time, isForced: body.isForced)
            return Response(json: JobView.json(request, of: body.name), status: 202)
        }
    }

    /// Pauses or resumes a job.
    func pauseJob(_ call: APICall, isPaused: Bool) async throws -> Response {
        try await self.control(call, as: isPaused ? .jobPause : .jobResume) { job, body in
            if isPaused, body.reason == nil { throw Problem.missingReason(why: "the job is paused") }
            let hasChanged = try await job.setPaused(isPaused, by: call.caller.client.name, reason: body.reason)
            return Response(json: JobView.json(isPaused: isPaused, hasChanged: hasChanged, of: body.name))
        }
    }

    /// Ends a run or its retries, and answers when it has ended.
    func cancelJob(_ call: APICall) async throws -> Response {
        try await self.control(call, as: .jobCancel) { job, body in
            let slot = try self.calls.take(for: call.caller.client.name)
            defer { slot.release() }
            return Response(json: JobView.json(try await job.cancel(by: call.caller.client.name), of: body.name))
        }
    }

    /// Closes open times.
    func dismissJob(_ call: APICall) async throws -> Response {
        try await self.control(call, as: .jobDismiss, takesTime: true) { job, body in
            Response(json: JobView.json(dismissed: try await job.dismiss(body.time), for: body.time, of: body.name))
        }
    }

    private func control(
        _ call: APICall,
        as action: AuditAction,
        takesTime: Bool = false,
        operation: (JobControl, JobBody) async throws -> Response
    ) async throws -> Response {
        let body = takesTime ? try call.body(as: TimedJobBody.self).body : try call.body(as: JobBody.self)
        var entry = AuditEntry(action, by: call.caller.actor, on: body.name.name, reason: body.reason)
        entry.details["time"] = JobView.text(body.time)
        entry.details["forced"] = body.isForced ? "true" : nil
        return try await self.audit.recording(entry) {
            try call.caller.require(.operate, on: body.name)
            do { return try await operation(JobControl(of: body.name, on: self.locks), body) } catch let refusal
                as JobControl.Refusal
            {
                throw Problem(
                    refusal.reason == .unknownJob ? 404 : 409,
                    code: refusal.reason.rawValue,
                    detail: refusal.description,
                    isOutcomeKnown: ![.requestLost, .stillRunning].contains(refusal.reason)
                )
            }
        }
    }
}
#endif
