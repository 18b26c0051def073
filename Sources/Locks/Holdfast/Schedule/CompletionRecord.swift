// SPDX-License-Identifier: Apache-2.0

import HoldfastCore

/// The record that some work is completed: a lock that nobody renews and that expires by itself.
///
/// Records are written to the store directly. The engine would withdraw a request that is cancelled or gets no reply,
/// and refuses requests once the service has stopped, but the work is completed in all these cases.
struct CompletionRecord: Sendable {
    /// How the work ended, which is also the label that operators see.
    enum Kind: String, Sendable {
        case done
        case failed
    }

    /// The pause after the store did not accept a record.
    private static let pause: Duration = .milliseconds(100)

    let locks: LockService
    let resource: Resource
    /// How long the store keeps the record.
    let retention: Duration

    /// Creates a record without sending a request.
    ///
    /// - Throws: ``LockError`` with code ``LockError/Code/invalidArgument`` if the store cannot keep it for so long, or
    ///   ``LockError/Code/invalidResource`` if the name is too long.
    init(_ name: String, retention: Duration, on locks: LockService) throws(LockError) {
        let range = locks.engine.recordLifetimes
        guard range.contains(retention) else {
            throw LockError(
                .invalidArgument,
                "what is done is remembered for \(range.lowerBound.brief) to \(range.upperBound.brief), not "
                    + retention.brief
            )
        }
        self.locks = locks
        self.resource = try Resource(name)
        self.retention = retention
    }

    /// Whether the record ends with the session of the process that wrote it.
    var endsWithProcess: Bool { self.locks.capabilities.sessionLease != nil }

    /// Returns how the work ended, or `nil` if it is not completed.
    ///
    /// Takes one round trip. If records end with their process, this process writes a copy of one that it finds.
    ///
    /// - Throws: ``LockError`` if the store cannot tell.
    func read() async throws -> Kind? {
        let holder =
            if let records = self.locks.engine.records {
                try await records.record(at: self.resource)
            } else {
                try await self.locks.holders(of: self.resource).first
            }
        guard let holder else { return nil }
        let kind = holder.owner?.label.flatMap(Kind.init(rawValue:)) ?? .done
        // Without the copy, the record still lasts as long as the session of its writer.
        if self.endsWithProcess { _ = try? await self.send(self.request(for: kind)) }
        return kind
    }

    /// Returns whether the work is completed, and waits for the store as a request for a lock does.
    func isSet(waitingAtMost limit: Duration?) async throws -> Bool {
        var failure: any Error = CancellationError()
        let isSet = try await Polling(for: limit, in: self.locks.engine).wait { () -> Bool? in
            do {
                return try await self.read() != nil
            } catch {
                failure = error
                throw error
            }
        }
        guard let isSet else { throw failure }
        return isSet
    }

    /// Records that the work is completed, even if the task is cancelled or the service has stopped.
    ///
    /// Takes one round trip. If the store does not answer, the request
    /// is repeated until the task is cancelled or `isWanted` is false, and then for the outage timeout.
    ///
    /// - Throws: ``LockError``. The record may then exist.
    func set(_ kind: Kind, while isWanted: () -> Bool = { true }) async throws {
        let engine = self.locks.engine
        var request = self.request(for: kind)
        var deadline: Engine.Instant?
        while true {
            var failure = LockError(.storeUnavailable, "the store did not accept the record \(self.resource)")
            do {
                if try await self.send(request) { return }
                // The store has ended this request.
                request = self.request(for: kind)
            } catch let error as LockError where error.isOutage {
                failure = error
            }
            if deadline == nil, Task.isCancelled || !isWanted() {
                deadline = engine.now.advanced(by: engine.configuration.outageTimeout)
            }
            guard deadline.map({ engine.now < $0 }) ?? true, await engine.pauseUncancelled(for: Self.pause) else {
                throw failure
            }
        }
    }

    private func request(for kind: Kind) -> LockRequest {
        let engine = self.locks.engine
        return LockRequest(
            id: engine.identifiers.requestID(),
            resource: self.resource,
            // Shared, so that each process can hold a copy.
            mode: self.endsWithProcess && engine.capabilities.modes.contains(.shared) ? .shared : .exclusive,
            owner: OwnerID(process: engine.identity, serial: engine.identifiers.serial(), label: kind.rawValue),
            lease: self.retention,
            contention: .fail
        )
    }

    /// - Returns: Whether the record exists.
    private func send(_ request: LockRequest) async throws -> Bool {
        let engine = self.locks.engine
        if let records = engine.records {
            try await records.write(record: request)
            return true
        }
        let reply = try await engine.store.acquire(request)
        if case .granted = reply { try await (engine.store as? any DetachableStore)?.detach(request.key) }
        return reply.isRecorded
    }
}

extension LockError {
    /// Whether the same call can succeed when the store has recovered.
    var isOutage: Bool { self.code == .storeUnavailable || self.code == .limitReached }
}

extension Engine {
    /// Returns whether work that ends now has held its lock to the end.
    ///
    /// The end of the service cancels the work, but the store keeps the lock until its deadline.
    func isStillHeld(_ lease: Lease) -> Bool {
        self.endIfOver(lease.core)
        return (lease.core.loss == nil || lease.core.loss == .stopped) && self.now < lease.core.validUntil
    }

    /// Sleeps, in a task of the service if the caller is cancelled.
    ///
    /// - Returns: Whether the time has passed; not if the caller is cancelled and the service has stopped.
    func pauseUncancelled(for duration: Duration) async -> Bool {
        let end = self.now.advanced(by: duration)
        let sleep: @Sendable () async -> Bool = {
            (try? await self.clock.sleep(until: end.clockInstant, tolerance: nil)) != nil
        }
        if await sleep() { return true }
        let limit = end.advanced(by: Limits.maximumLease)
        return await self.call(for: self.identifiers.requestID(), until: limit, sleep) { _ in } ?? false
    }
}
