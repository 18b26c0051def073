// SPDX-License-Identifier: Apache-2.0

import HoldfastCore
import Synchronization

/// The record that some work is completed: a lock that nobody renews and that expires by itself.
///
/// Records are written to the store directly. The engine would withdraw a request that is cancelled or gets no reply,
/// and refuses requests once the service has stopped, but the work is completed in all these cases.
struct CompletionRecord: Sendable {
    private let engine: Engine
    let resource: Resource
    /// How long the store keeps the record.
    let retention: Duration

    /// Creates a record without sending a request.
    ///
    /// - Parameters:
    ///   - name: The name of the work.
    ///   - suffix: What follows it after a slash.
    ///   - retention: How long the store keeps the record.
    ///   - locks: The service.
    /// - Throws: ``LockError`` with code ``LockError/Code/invalidArgument`` if the store cannot keep it for so long.
    init(of name: Resource, suffix: String, retention: Duration, on locks: LockService) throws(LockError) {
        var range = locks.engine.recordLifetimes
        if suffix == Completion.done.rawValue, locks.engine.records != nil || locks.capabilities.scope == .process {
            range = range.lowerBound...Limits.maximumRetention
        }
        guard range.contains(retention) else {
            throw LockError(
                .invalidArgument,
                "what is done is remembered for \(range.lowerBound.brief) to \(range.upperBound.brief), not "
                    + retention.brief
            )
        }
        self.init(named: name.appending(suffix), retention: retention, in: locks.engine)
    }

    /// Creates a record whose name and retention were checked before.
    init(named resource: Resource, retention: Duration, in engine: Engine) {
        self.engine = engine
        self.resource = resource
        self.retention = retention
    }

    /// Whether the record ends with the session of the process that wrote it.
    var endsWithProcess: Bool { self.engine.capabilities.sessionLease != nil }

    /// Returns how the work ended, or `nil` if it is not completed.
    ///
    /// Takes one round trip. If records end with their process, this process writes a copy of one that it finds.
    ///
    /// - Throws: ``LockError`` if the store cannot tell.
    func read() async throws -> Completion? {
        guard let kind = try await self.engine.completion(at: self.resource) else { return nil }
        // Without the copy, the record still lasts as long as the session of its writer.
        if self.endsWithProcess { _ = try? await self.send(kind) }
        return kind
    }

    /// Returns whether the work is completed, and waits for the store as a request for a lock does.
    func isSet(waitingAtMost limit: Duration?) async throws -> Bool {
        var failure: any Error = CancellationError()
        let isSet = try await Polling(for: limit, in: self.engine).wait { () -> Bool? in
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

    /// Returns whether the work is completed, for the caller that will do it otherwise.
    ///
    /// In a cluster the record can be on another server than the lock, and be missing there until it is written again.
    func isSetAfterTakeover() async throws -> Bool {
        while try await !self.isSet(waitingAtMost: nil) {
            guard try await self.engine.awaitTakeover(for: self.resource) else { return false }
        }
        return true
    }

    /// Records that the work is completed, even if the task is cancelled or the service has stopped.
    ///
    /// Takes one round trip, and can be repeated.
    ///
    /// - Throws: ``LockError``. The record may then exist.
    func write(_ kind: Completion) async throws {
        do {
            guard try await !self.send(kind) else { return }
            throw LockError(.storeUnavailable, "the store did not accept the record \(self.resource)")
        } catch {
            // An earlier version may have written it in another form.
            guard (try? await self.read()) != nil else { throw error }
        }
    }

    /// Writes the record `done` of `once` through outages, and again if a server takes over without it.
    func keepDone(as background: BackgroundWork) async throws {
        // Remembered first, because the server can change between its reply and the return of this call.
        let now = self.engine.now
        self.engine.state.withLock { $0.completions.add(self.resource, keptFor: self.retention, at: now) }
        try await background.insisting { try await self.write(.done) }
    }

    /// Returns a new request for the lock that is the record.
    func request(_ kind: Completion) -> LockRequest {
        let engine = self.engine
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
    private func send(_ kind: Completion) async throws -> Bool {
        let engine = self.engine
        let request = self.request(kind)
        if let records = engine.records {
            try await records.write(record: request)
            return true
        }
        let reply = try await engine.store.acquire(request)
        if case .granted = reply { try await (engine.store as? any DetachableStore)?.detach(request.key) }
        return reply.isRecorded
    }
}

extension Engine {
    /// Returns what the completion record of a name says; `nil` if the name is free, or held as a lock.
    func completion(at name: Resource) async throws -> Completion? {
        if let records = self.records { return try await records.record(at: name)?.completion }
        return try await self.store.status(of: name).holders.first?.completion
    }
}

extension Resource {
    /// Returns the name with a slash and a suffix; of a name that is too long for that, the end is replaced by a hash.
    func appending(_ suffix: String) -> Resource {
        var bytes = Array(self.name.utf8)
        if bytes.count + 1 + suffix.utf8.count > Self.maximumLength {
            let hash = Array("%~\(Hex.text(of: SHA256.hash(bytes)))".utf8)
            var end = Self.maximumLength - 1 - suffix.utf8.count - hash.count
            while bytes[end] & 0xC0 == 0x80 { end -= 1 }
            bytes = bytes[..<end] + hash
        }
        return "\(String(decoding: bytes, as: UTF8.self))/\(suffix)"
    }
}

extension Engine {
    /// Returns whether work that ends now has held its lock to the end.
    ///
    /// The end of the service cancels the work, but the store keeps the lock until its deadline.
    func isStillHeld(_ lease: Lease) -> Bool {
        self.endIfOver(lease.core)
        return (lease.core.loss == nil || lease.core.loss == .stopped) && self.now < lease.core.validUntil
    }
}
