// SPDX-License-Identifier: Apache-2.0

import HoldfastCore

/// Acquires several locks for one owner: all at once if they are free, otherwise in the order of their names.
///
/// Requests that wait for locks in the same order never form a cycle (Havender, "Avoiding deadlock in multitasking
/// systems", IBM Systems Journal 1968). The first attempt does not wait, so it needs no order.
struct MultiAcquisition: Sendable {
    private let engine: Engine
    /// The resources without duplicates, in the order in which they are waited for.
    private let resources: [Resource]
    private let call: AcquireCall
    private let owner: OwnerID
    private let deadline: Engine.Instant?

    /// Creates the acquisition.
    ///
    /// Nothing is sent.
    ///
    /// - Parameters:
    ///   - resources: The resources to lock. Duplicates are ignored.
    ///   - call: The settings for each lock. Its resource is ignored.
    ///   - engine: The engine that acquires the locks.
    /// - Throws: ``LockError`` with code ``LockError/Code/invalidArgument`` when there are too many resources.
    init(_ resources: [Resource], call: AcquireCall, in engine: Engine) throws(LockError) {
        self.engine = engine
        self.resources = Set(resources).sorted()
        var call = call
        call.caller = .current
        self.call = call
        let inherited = OwnerContext.current?.owner ?? engine.configuration.inherited?.owner
        self.owner =
            inherited
            ?? OwnerID(process: engine.identity, serial: engine.identifiers.serial(), label: call.options.label)
        self.deadline = call.options.waitLimit.map { engine.now.advanced(by: min($0, Limits.maximumWait)) }
        guard self.resources.count <= MultiLease.maximumCount else {
            throw LockError(
                .invalidArgument,
                "\(self.resources.count) resources cannot be locked together; the limit is \(MultiLease.maximumCount)"
            )
        }
    }

    /// Returns the first of the given resources.
    ///
    /// - Throws: ``LockError`` with code ``LockError/Code/invalidArgument`` when there are none.
    static func first(of resources: [Resource]) throws(LockError) -> Resource {
        guard let first = resources.first else {
            throw LockError(.invalidArgument, "at least one resource is required")
        }
        return first
    }

    /// Acquires all locks without waiting, or none of them.
    func attempt() async throws -> [Lease]? {
        let held = try await self.front(outagesAreBusy: false)
        if held.count == self.resources.count { return self.limited(held) }
        await held.release()
        return nil
    }

    /// Acquires all locks, and waits for those that are not free.
    func obtain() async throws -> [Lease] {
        // For a single resource the first attempt is pointless: a queueing request also gets a free lock in one round
        // trip.
        let held = self.resources.count > 1 ? try await self.front(outagesAreBusy: true) : []
        if held.count == self.resources.count { return self.limited(held) }
        let event = Wakeup()
        return try await withThrowingTaskGroup(of: [Lease].self) { group in
            group.addTask {
                defer { event.wake(.finished) }
                return try await self.queue(after: held, event: event)
            }
            // If a held lock is lost while the task waits for another one, the whole acquisition has failed.
            if await event.wait().contains(.lost) { group.cancelAll() }
            guard let leases = try await group.next() else { throw CancellationError() }
            return self.limited(leases)
        }
    }

    /// Starts the hold limit, if there is one, now that all locks are held.
    private func limited(_ leases: [Lease]) -> [Lease] {
        if let limit = self.call.options.atMost { for lease in leases { self.engine.limit(lease, to: limit) } }
        return leases
    }

    /// Requests all locks at once without waiting, and keeps those that come before the first unavailable one by name.
    ///
    /// The other locks are released, because waiting while holding them would violate the lock order.
    ///
    /// - Parameter outagesAreBusy: Whether a lock counts as held if the store does not answer, so that it is
    ///   requested again later.
    /// - Returns: The leases that were kept, in the order of the names.
    /// - Throws: The first error. No lock is held then.
    private func front(outagesAreBusy: Bool) async throws -> [Lease] {
        var front: [Lease] = []
        var rest: [Lease] = []
        var isFront = true
        var failure: (any Error)?
        for outcome in await self.askForAll() {
            switch outcome {
            case .success(let lease?):
                if isFront { front.append(lease) } else { rest.append(lease) }
            case .success(nil):
                isFront = false
            case .failure(let error):
                isFront = false
                let isOutage = (error as? LockError)?.code == .storeUnavailable
                if !isOutage || !outagesAreBusy { failure = failure ?? error }
            }
        }
        if failure == nil, Task.isCancelled { failure = CancellationError() }
        guard let failure else {
            await rest.release()
            return front
        }
        await (front + rest).release()
        throw failure
    }

    /// Requests all locks concurrently without waiting.
    ///
    /// Stores that combine concurrent requests need one round trip.
    private func askForAll() async -> [Result<Lease?, any Error>] {
        await withTaskGroup(of: (Int, Result<Lease?, any Error>).self) { group in
            for (index, resource) in self.resources.enumerated() {
                group.addTask {
                    // The outcome is created before the tuple. Optimised builds of Swift 6.3.1 lose the first element
                    // of a tuple if the second one is an enum that is created around an `await` of an optional.
                    let outcome: Result<Lease?, any Error>
                    do {
                        outcome = .success(try await self.acquire(resource, contention: .fail, holding: []))
                    } catch {
                        outcome = .failure(error)
                    }
                    return (index, outcome)
                }
            }
            var outcomes = [Result<Lease?, any Error>](repeating: .success(nil), count: self.resources.count)
            for await (index, outcome) in group { outcomes[index] = outcome }
            return outcomes
        }
    }

    /// Acquires the missing locks in the order of their names, and releases all locks if that fails.
    private func queue(after front: [Lease], event: Wakeup) async throws -> [Lease] {
        var held = front
        for lease in held { lease.core.watch(event) }
        defer { for lease in held { lease.core.unwatch(event) } }
        do {
            for resource in self.resources[held.count...] {
                guard let lease = try await self.acquire(resource, contention: .queue, holding: held) else {
                    throw LockError(
                        .storeCorrupted,
                        "the \(self.engine.capabilities.name) store refused to queue for \(resource)"
                    )
                }
                lease.core.watch(event)
                held.append(lease)
            }
            for lease in held { try lease.checkValid() }
            try Task.checkCancellation()
            return held
        } catch {
            let lost = held.first { $0.core.loss != nil }
            await held.release()
            if error is CancellationError, let lost { throw self.engine.lossError(of: lost.core) }
            throw error
        }
    }

    private func acquire(
        _ resource: Resource,
        contention: LockRequest.Contention,
        holding held: [Lease]
    ) async throws -> Lease? {
        var call = self.call
        call.resource = resource
        call.contention = contention
        call.startsLimit = false
        call.options.waitLimit = nil
        if contention == .queue, let deadline = self.deadline {
            call.options.waitLimit = max(.zero, self.engine.now.duration(to: deadline))
        }
        let references = held.reversed().map(\.core.key.id.reference) + held.compactMap(\.turn?.reference)
        call.inherited = InheritedOwner(
            owner: self.owner,
            holding: references + (self.engine.configuration.inherited?.holding ?? [])
        )
        return try await self.engine.acquire(call)
    }
}

extension [Lease] {
    /// Releases all locks at the same time.
    ///
    /// - Returns: The result for each lock, in the same order.
    @discardableResult
    func release() async -> [ReleaseReply] {
        if self.count == 1 { return [await self[0].release()] }
        return await withTaskGroup(of: (Int, ReleaseReply).self) { group in
            for (index, lease) in self.enumerated() { group.addTask { (index, await lease.release()) } }
            var replies = [ReleaseReply](repeating: .unknown, count: self.count)
            for await (index, reply) in group { replies[index] = reply }
            return replies
        }
    }
}
