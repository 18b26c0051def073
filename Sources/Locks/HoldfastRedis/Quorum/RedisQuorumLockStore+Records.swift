// SPDX-License-Identifier: Apache-2.0

package import HoldfastCore
import HoldfastRedisClient
import Synchronization

/// Records on a majority.
///
/// A record is written only after its work, so a copy on any server proves that the work is completed, and a write is
/// never undone. A write succeeds when a majority has a copy, so every majority that answers a read includes one. A
/// read that finds a copy writes it to the servers that lack it, so that all later reads find it too.
///
/// The restart guard does not apply: it cannot bring back a record that outlasts it.
extension RedisQuorumLockStore: RecordStore {
    package func record(at resource: Resource) async throws -> Holder? {
        let sent = ContinuousClock.now
        let answers = try await self.askAllForStatuses(of: [resource]).compactMap { $0?.first }
        let copies = answers.compactMap(\.holders.first)
        guard let record = copies.max(by: { $0.remaining ?? .zero < $1.remaining ?? .zero }) else { return nil }
        // Counted from before the read, so that copying does not prolong the record.
        let rest = min(record.remaining ?? .zero, Limits.maximumLease) - sent.duration(to: .now)
        if copies.count < answers.count, rest >= Limits.minimumLease, let owner = record.owner {
            var generator = SystemRandomNumberGenerator()
            // Copies with the same reference count as one holder when the lock is listed.
            let new = RequestID(using: &generator)
            let id = record.reference.flatMap { RequestID(secret: $0 + new.secret.dropFirst($0.count)) } ?? new
            try await self.write(
                record: LockRequest(id: id, resource: resource, owner: owner, lease: rest, contention: .fail)
            )
        }
        return record
    }

    package func write(record request: LockRequest) async throws {
        let needed = self.needed
        let outcome = await FanOut.run(self.nodes.count) { number, done in
            self.nodes[number].acquire(request, minimumToken: 0, done: done)
        } decide: { (answers: [Result<AcquireReply, LockError>?]) -> Result<Void, LockError>? in
            let copies = answers.count { (try? $0?.get())?.isRecorded == true }
            if copies >= needed { return .success(()) }
            guard !answers.contains(where: { $0 == nil }) else { return nil }
            guard answers.contains(where: { if case .failure? = $0 { true } else { false } }) else {
                return .failure(LockError(.storeUnavailable, "no majority has accepted the record \(request.resource)"))
            }
            return .failure(Self.silence(answers, answered: copies, needed: needed))
        }
        try outcome.get()
    }

    package func keep(asRecord renewal: Renewal) async throws -> RenewReply {
        // A grant that this store has forgotten is not repaired with its former lease.
        self.requests.withLock { $0.forget(renewal.key.id) }
        return try await self.renewUnguarded([renewal]).first ?? .unknown
    }
}
