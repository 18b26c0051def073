// SPDX-License-Identifier: Apache-2.0

public import HoldfastCore

extension LockService {
    /// Runs work unless it was completed before, for consumers of queues that deliver messages more than once.
    ///
    /// **By itself this does not make effects happen exactly once.** If the process dies after the work has taken effect
    /// and before the store has recorded its completion, the work runs again. On PostgreSQL,
    /// ``Lease/fenceAndComplete(_:)`` prevents that. Elsewhere, store the name under a unique key with the effect.
    ///
    /// ```swift
    /// for await message in queue {
    ///     try await locks.once("message/\(message.id)", keptFor: .seconds(86_400)) { lease in
    ///         try await ledger.book(message, fencedBy: lease.fencingToken)
    ///     }
    ///     await message.acknowledge()              // completed now or before
    /// }
    /// ```
    ///
    /// The work runs under an exclusive lock with this name, so concurrent callers wait for it. Work that returns while
    /// it holds the lock is completed, even if its task was cancelled. Work that throws, loses the lock or reaches
    /// ``LockOptions/atMost`` is not. The store records a completion under the name `NAME/done`, which expires by itself,
    /// and the function returns only when that record exists. Beside ZooKeeper, the second store of the service
    /// keeps it.
    ///
    /// Takes one round trip if the work was completed before, and five or six otherwise.
    ///
    /// - Parameters:
    ///   - resource: The name of the work.
    ///   - retention: How long the store remembers the completion, at most 30 days. Choose a time longer than the queue
    ///     may redeliver a message.
    ///   - options: The options of the lock, for example how long to wait for a concurrent caller.
    ///   - work: The work, which runs in the caller's isolation.
    /// - Returns: The result of the work, or `nil` if it was completed before.
    /// - Throws: The error of the work; ``LockError`` with code ``LockError/Code/invalidResource`` if other work could have
    ///   the same name, because a part of its literal is `nil`, empty or without a description, or because it is what
    ///   another literal is escaped to; with code ``LockError/Code/unsupported`` if no store of the service can keep the
    ///   record; ``LockError`` if the store cannot tell whether the work was completed, or does not confirm the record; or
    ///   an error of ``withLock(_:mode:lease:waitingAtMost:priority:fairness:lockDelay:label:options:_:)``.
    @discardableResult
    public func once<Result>(
        _ resource: Resource,
        keptFor retention: Duration,
        options: LockOptions = LockOptions(),
        _ work: (Lease) async throws -> Result
    ) async throws -> Result? {
        try resource.checkUnambiguous()
        let recording = try self.service(offering: .once)
        let completion = try CompletionRecord(of: resource, suffix: "done", retention: retention, on: recording)
        if try await completion.isSet(waitingAtMost: options.waitLimit) { return nil }
        // The answer, as soon as the record is known to exist.
        var recorded: Result?? = nil
        do {
            // The lock must not be the record of another name.
            let lock = resource.isRecordName ? resource.appending("once") : resource
            return try await self.withLock(lock, options: options) { lease in
                // Another may have done it while this one waited.
                if try await completion.isSetAfterTakeover() {
                    recorded = .some(nil)
                    return nil
                }
                try lease.checkValid()
                let commit = PendingCommit { .completion(completion.request(.done)) }
                let background = BackgroundWork("record of once", of: resource, in: self.engine, hasStarted: true)
                let result: Result
                do {
                    result = try await lease.offering(commit) { try await work(lease) }
                } catch  where commit.isCommittedInMemory {
                    try? await completion.keepDone(as: background)
                    throw error
                }
                if !commit.isSent {
                    guard self.engine.isStillHeld(lease) else { throw self.engine.lossError(of: lease.core) }
                    try await completion.keepDone(as: background)
                } else if try await background.insisting(completion.read) == nil {
                    throw LockError(
                        .fenced,
                        "the work has returned, but its transaction has not committed within keptFor"
                    )
                }
                recorded = .some(.some(result))
                return result
            }
        } catch {
            // The lock was lost after the work.
            if let result = recorded { return result }
            throw error
        }
    }
}
