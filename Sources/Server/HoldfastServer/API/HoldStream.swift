// SPDX-License-Identifier: Apache-2.0

#if Hummingbird
import Holdfast
import HoldfastAccess
import HoldfastAudit
import HoldfastCore
import HoldfastSystem
import Hummingbird
import NIOCore
import ServiceLifecycle

/// A lock of a client that the server renews while the client receives a response.
///
/// A line is sent only after a renewal, and a renewal only after the peer has acknowledged the last line. So a client
/// that receives lines has the lock, and the lock of a client that receives none ends with its lease.
///
/// The lock is released only when the client itself closes the connection. After any other end, the work may still run.
struct HoldStream: Sendable {
    /// The longest time between two lines.
    private static let heartbeat: Duration = .seconds(1)
    /// How long a wait through a proxy is silent, so that a short one ends with a status that tells its result.
    private static let silentWait: Duration = .seconds(10)

    private let body: AcquireBody
    /// The id by which the client can renew and release the lock.
    private let id: HoldfastCore.RequestID
    private let request: LockRequest
    private let call: APICall
    private let operations: LockOperations
    private let audit: AuditLog?
    /// Whether the end of the connection means that the work has ended.
    ///
    /// A proxy also closes its connections when it restarts, and a client that knows the id may go on at another server.
    private let endsWithConnection: Bool

    init(_ body: AcquireBody, call: APICall, operations: LockOperations, audit: AuditLog?) {
        self.body = body
        (self.id, self.request) = body.lockRequest(of: call.caller)
        self.call = call
        self.operations = operations
        self.audit = audit
        self.endsWithConnection = body.request == nil && call.isDirect
    }

    private var clients: ClientLocks { self.operations.locks.clients }

    private func record(_ action: AuditAction, error: (any Error)? = nil) {
        self.audit?.record(action, on: (self.body.name, self.id), by: self.call.caller, error: error)
    }

    // MARK: - Waiting

    /// Returns the response when the lock is held, or with status 202 before a proxy ends the silent call.
    ///
    /// - Parameter slot: The slot of the stream, which is released at its end.
    /// - Returns: The response.
    /// - Throws: The errors of ``HoldWait/next()``.
    func response(occupying slot: ConcurrencyLimiter.Slot) async throws -> Response {
        var wait = HoldWait(for: self.request, atMost: self.body.wait, call: self.call, clients: self.clients)
        var grant: Grant?
        do {
            try self.call.caller.require(.lock, on: self.body.name)
            await self.call.connection?.closeIfUnreachable(for: ClientLocks.queueTimeout)
            repeat {
                grant = try await self.step(&wait)
            } while grant == nil && (self.endsWithConnection || wait.waited < Self.silentWait)
        } catch {
            await self.endWait(because: error)
            throw error
        }
        return Response(
            status: grant == nil ? .accepted : .ok,
            headers: [.contentType: "application/x-ndjson", .cacheControl: "no-store", .accelBuffering: "no"],
            body: ResponseBody { [wait, grant] writer in
                defer { slot.release() }
                let held = if let grant { grant } else { try await self.finish(wait, writingTo: &writer) }
                try await self.hold(held, writingTo: &writer)
                try await writer.finish(nil)
            }
        )
    }

    /// Waits on after the response has begun.
    ///
    /// Nothing that it writes has a line break, because a script starts its work when it has read a line.
    @concurrent
    private func finish(_ wait: HoldWait, writingTo writer: inout any ResponseBodyWriter) async throws -> Grant {
        var wait = wait
        do {
            while true {
                try await writer.write(ByteBuffer(string: " "))
                if let grant = try await self.step(&wait) { return grant }
            }
        } catch {
            await self.endWait(because: error)
            let failure = JSONValue.object(["state": .string("failed")] + Problem(for: error).json)
            try await writer.write(ByteBuffer(string: failure.text))
            throw error
        }
    }

    private func step(_ wait: inout HoldWait) async throws -> Grant? {
        guard let grant = try await wait.next() else { return nil }
        try await self.operations.accept(grant, mayBeRepeated: self.body.request != nil)
        return grant
    }

    /// Leaves the queue, unless the client can send the request again.
    private func endWait(because error: any Error) async {
        self.record(.acquire, error: error)
        if self.body.request == nil { await self.operations.takeBack(self.request) }
    }

    // MARK: - Holding

    /// Keeps the lock until the client leaves or the last line is written.
    @concurrent
    private func hold(_ grant: Grant, writingTo writer: inout any ResponseBodyWriter) async throws {
        self.record(.acquire)
        var state = HeldLock(grant)
        // The first line must not arrive after the lock has ended. For later ones, the client's own limit ensures that.
        await self.call.connection?.closeIfUnreachable(for: max(state.longestSilence, .milliseconds(1)))
        do {
            var line: JSONObject? =
                [
                    "state": .string("held"), "name": .string(grant.resource.name),
                    "fencing_token": .string(grant.fencingToken.description), "mode": .string(grant.mode.description),
                    "expires_in_s": .decimal(state.longestSilence.inSeconds, places: 3),
                ] + (self.endsWithConnection ? [:] : ["request": .string(self.id.secret)])
            while true {
                if let line {
                    let text = line["state"] == nil ? "" : JSONValue.object(line).text
                    try await writer.write(ByteBuffer(string: text + "\n"))
                }
                if state.hasEnded { return }
                line = try await self.nextLine(of: &state)
            }
        } catch {
            // A connection without acknowledgements was not closed by the client, but by a time-out.
            let isClosedByClient = state.isAcknowledged && !Task.isCancelled && !Task.isShuttingDownGracefully
            guard self.endsWithConnection, isClosedByClient, !state.hasEnded else { return }
            let reply = await self.clients.release(self.request.key)
            if reply == .unknown { await self.operations.takeBack(self.request) }
            self.clients.observe(.released(grant, reply: reply, held: .now - state.since))
            self.record(.release)
        }
    }

    /// Renews the lock after a pause.
    ///
    /// - Returns: The line that says what happened, which is empty after a renewal; `nil` if nothing is known.
    /// - Throws: `CancellationError` if the connection has ended.
    private func nextLine(of lock: inout HeldLock) async throws -> JSONObject? {
        let pause = min(Self.heartbeat, lock.grant.lease / 10, lock.stopAt - .now)
        do { try await self.call.whileOpen { try await Task.sleep(for: pause, clock: .continuous) } } catch {
            guard Task.isShuttingDownGracefully else { throw error }
            lock.hasEnded = true
            return [
                "state": .string("leaving"), "request": .string(self.id.secret),
                "expires_in_s": .decimal(max(.zero, lock.stopAt - .now).inSeconds, places: 3),
                "detail": .string("the server ends; renew the lock at another one, or stop the work"),
            ]
        }
        do { try self.call.caller.requireLastingAccess(to: self.body.name) } catch {
            return self.lose(&lock, reason: .stopped, detail: error.detail)
        }
        guard .now < lock.stopAt else {
            let cause = lock.isAcknowledged ? "the store does not answer" : "the client does not answer"
            return self.lose(&lock, reason: .deadline, detail: "the lock was not renewed in time: \(cause)")
        }
        lock.isAcknowledged = await self.call.connection?.isAcknowledged ?? true
        guard lock.isAcknowledged else { return nil }
        if !lock.isKnownToClient { await self.call.connection?.closeIfUnreachable(for: nil) }
        lock.isKnownToClient = true
        self.audit?.countRenewals(1)
        guard let renewal = await self.clients.renew(lock.grant, until: lock.stopAt) else { return nil }
        switch renewal.reply {
        case .unknown: return nil
        case .lost(let reason): return self.lose(&lock, reason: reason, detail: "the lock is not held any more")
        case .renewed(let isReleaseRequested):
            return lock.renewed(until: renewal.validUntil, isReleaseRequested: isReleaseRequested)
        }
    }

    private func lose(_ lock: inout HeldLock, reason: LossReason, detail: String) -> JSONObject {
        lock.hasEnded = true
        self.operations.reportLoss(of: lock.grant, reason: reason, held: .now - lock.since)
        return ["state": .string("lost"), "reason": .string(reason.rawValue), "detail": .string(detail)]
    }
}

/// What a stream knows of its lock.
private struct HeldLock {
    let grant: Grant
    let since = ContinuousClock.now
    /// How long the client can rely on the lock after each line.
    ///
    /// As much again remains of the lease, because a line that comes later than that finds the work stopped.
    let longestSilence: Duration
    /// Whether the peer had received all lines at the last check.
    var isAcknowledged = true
    /// Whether the peer has received the first line.
    var isKnownToClient = false
    /// Whether the last line was made.
    var hasEnded = false
    private var validUntil: ContinuousClock.Instant
    private var isReleaseRequested = false

    init(_ grant: Grant) {
        self.grant = grant
        self.validUntil = grant.validUntil
        self.longestSilence = max(.zero, min(grant.lease * 2 / 5, (grant.validUntil - .now) / 2))
    }

    /// The safety margin of the lease.
    var stopAt: ContinuousClock.Instant { self.validUntil - self.grant.lease * LeaseTimeline.Policy().marginFraction }

    /// Notes a renewal, and returns its line; `nil` if the reply came too late for the promise that a line makes.
    mutating func renewed(until end: ContinuousClock.Instant, isReleaseRequested: Bool) -> JSONObject? {
        self.validUntil = end
        guard end - .now >= self.longestSilence * 2 else { return nil }
        defer { self.isReleaseRequested = isReleaseRequested }
        return isReleaseRequested && !self.isReleaseRequested ? ["state": .string("release_requested")] : [:]
    }
}
#endif
