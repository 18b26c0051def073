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
    /// Writes a record to one server, and tells whether the server has it.
    private typealias Write = @Sendable (QuorumNode, @escaping @Sendable (Result<Bool, LockError>) -> Void) -> Void

    package func record(at resource: Resource) async throws -> Holder? {
        let sent = ContinuousClock.now
        let needed = self.needed
        let answers = try await self.askAllForStatuses(of: [resource]) { replies in
            replies.count { $0.first?.holders.isEmpty == false } >= needed
        }
        let copies = answers.compactMap { $0?.first?.holders.first }
        guard let record = copies.max(by: { $0.remaining ?? .zero < $1.remaining ?? .zero }) else { return nil }
        // Counted from before the read, so that copying does not prolong the record.
        let rest = min(record.remaining ?? .zero, Limits.maximumRetention) - sent.duration(to: .now)
        guard rest >= Limits.minimumLease, let copy = self.copying(record, at: resource, for: rest) else {
            return record
        }
        if copies.count < answers.count(where: { $0 != nil }) {
            try await self.writeToMajority(resource, write: copy)
        } else {
            // The servers that were not awaited may lack the record.
            for (node, answer) in zip(self.nodes, answers) where answer == nil { copy(node) { _ in } }
        }
        return record
    }

    /// Returns the write of a copy; `nil` for a holder that is no record.
    private func copying(_ record: Holder, at resource: Resource, for rest: Duration) -> Write? {
        guard record.completion != .done else { return Self.markingDone(resource, for: rest) }
        guard record.completion != nil, let owner = record.owner else { return nil }
        var generator = SystemRandomNumberGenerator()
        // Copies with the same reference count as one holder.
        let new = RequestID(using: &generator)
        let id = record.reference.flatMap { RequestID(secret: $0 + new.secret.dropFirst($0.count)) } ?? new
        return Self.writing(LockRequest(id: id, resource: resource, owner: owner, lease: rest, contention: .fail))
    }

    package func write(record request: LockRequest) async throws {
        try await self.writeToMajority(request.resource, write: Self.writing(request))
    }

    private static func writing(_ request: LockRequest) -> Write {
        guard request.owner.label != Completion.done.rawValue else {
            return Self.markingDone(request.resource, for: request.lease)
        }
        return { node, done in node.acquire(request.barging, minimumToken: 0) { done($0.map(\.isRecorded)) } }
    }

    private static func markingDone(_ resource: Resource, for retention: Duration) -> Write {
        { node, done in node.run(node.commands.markDone(resource, for: retention), done: done) }
    }

    /// Sends a write to all servers, and returns when a majority has accepted it.
    private func writeToMajority(_ resource: Resource, write: Write) async throws {
        let needed = self.needed
        let outcome = await FanOut.run(self.nodes.count) { number, done in
            write(self.nodes[number], done)
        } decide: { (answers: [Result<Bool, LockError>?]) -> Result<Void, LockError>? in
            let copies = answers.count { (try? $0?.get()) == true }
            if copies >= needed { return .success(()) }
            guard !answers.contains(where: { $0 == nil }) else { return nil }
            guard answers.contains(where: { if case .failure? = $0 { true } else { false } }) else {
                return .failure(LockError(.storeUnavailable, "no majority has accepted the record \(resource)"))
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

/// A majority has each record of a schedule, so the highest version in any majority is the last one.
extension RedisQuorumLockStore: JobStore {
    package var needsTombstones: Bool { true }

    package func timeOfDay() async throws -> Duration? {
        // The read of a record reports an outage.
        let times = try? await self.askAll { node, done in
            node.readTime(done: done)
        } isDecided: { times in
            times.allSatisfy { time in times.allSatisfy { time - $0 <= ClockMonitor.tolerance } }
        }.compactMap(\.self).sorted()
        return times.map { $0[$0.count / 2] }
    }

    package func write(_ job: StoredJob, under grant: GrantKey, keptFor retention: Duration) async throws -> Bool {
        let command = self.nodes[0].commands.write(job, under: grant, keptFor: retention)
        let answers = try await self.askAll(command) { Set($0).count == 1 }
        if answers.count(where: { $0 == true }) >= self.needed { return true }
        guard answers.count(where: { $0 != false }) >= self.needed else { return false }
        throw LockError(.storeUnavailable, "no majority has accepted the record of \(grant.resource)")
    }

    package func jobs() async throws -> [Resource: StoredJob] {
        var (names, failures): (Set<Resource>, [LockError]) = ([], [])
        for node in self.nodes {
            do { names.formUnion(try await node.client.jobNames(with: node.commands)) } catch let error as LockError {
                failures.append(error)
            }
        }
        guard self.nodes.count - failures.count >= self.needed else { throw failures[0] }
        return try await self.jobs(named: Array(names), byScript: false)
    }

    package func jobs(named names: [Resource]) async throws -> [Resource: StoredJob] {
        try await self.jobs(named: names, byScript: true)
    }

    private func jobs(named names: [Resource], byScript: Bool) async throws -> [Resource: StoredJob] {
        var jobs: [Resource: StoredJob] = [:]
        for some in names.chunked(by: LockCommands.locksPerSurvey) {
            jobs.merge(try await self.newestJobs(named: some, byScript: byScript)) { $1 }
        }
        return jobs
    }

    private func newestJobs(named names: [Resource], byScript: Bool) async throws -> [Resource: StoredJob] {
        let commands = self.nodes[0].commands
        let answers = try await self.askAll { node, done in
            node.run(for: names, command: { commands.jobs(named: $0, byScript: byScript) }, done: done)
        } isDecided: { replies in
            // Servers that have no record at all may have lost it.
            Set(replies).count == 1 && replies[0].contains { $0 != nil }
        }
        var jobs: [Resource: StoredJob] = [:]
        for records in answers {
            for case (let name, let job?) in zip(names, records ?? []) where job.replaces(jobs[name]) {
                jobs[name] = job
            }
        }
        return jobs
    }
}
