// SPDX-License-Identifier: Apache-2.0

#if Hummingbird
import Holdfast
import HoldfastAccess
import HoldfastCore
import HoldfastSystem

/// The wait of a stream for its lock in the queue of the store, in steps between which the stream can write.
struct HoldWait: Sendable {
    /// The longest time of one step.
    private static let step: Duration = .seconds(5)
    /// For how long the store can fail before the wait does.
    private static let longestOutage: Duration = .seconds(30)
    /// The time between two calls of a store that fails.
    private static let retryPause: Duration = .milliseconds(500)

    private let request: LockRequest
    private let limit: Duration
    private let call: APICall
    private let clients: ClientLocks
    private let started = ContinuousClock.now
    private var lastAnswer = ContinuousClock.now

    init(for request: LockRequest, atMost limit: Duration, call: APICall, clients: ClientLocks) {
        self.request = request
        self.limit = limit
        self.call = call
        self.clients = clients
    }

    /// How long the request has waited.
    var waited: Duration { .now - self.started }

    /// Waits for one step.
    ///
    /// - Returns: The lock, or `nil` if the request still waits.
    /// - Throws: ``Problem`` or `LockError`, and `CancellationError` if the client has gone or the server ends.
    mutating func next() async throws -> Grant? {
        let lock = self.request.resource
        let answer: ClientLocks.Answer
        do {
            answer = try await self.call.waiting(for: lock) { [self] in
                let time = max(.zero, min(Self.step, self.limit - self.waited))
                return try await self.clients.acquire(self.request, waitingAtMost: time, after: self.waited)
            }
        } catch let error as LockError where error.isPassing && error.code != .limitReached {
            guard self.waited < self.limit, .now - self.lastAnswer < Self.longestOutage else { throw error }
            try await self.call.waiting(for: lock) { try await Task.sleep(for: Self.retryPause, clock: .continuous) }
            return nil
        }
        self.lastAnswer = .now
        try self.call.caller.requireLastingAccess(to: lock)
        switch answer {
        case .held(let grant): return grant
        case .ended: throw Problem.ended
        case .busy(let blockers): throw self.timeout(behind: blockers)
        case .waiting(let queued):
            guard self.waited >= self.limit else { return nil }
            await self.clients.abandon(self.request)
            throw self.timeout(behind: queued.blockers)
        }
    }

    private func timeout(behind blockers: [Holder]) -> Problem {
        if self.limit > .zero { self.clients.countTimeout(of: self.request) }
        return Problem(
            409,
            code: "timeout",
            detail: "'\(self.request.resource.name)' did not become free within \(self.limit.brief)",
            members: ["blockers": .array(blockers.map(LockView.json))]
        )
    }
}
#endif
