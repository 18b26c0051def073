// SPDX-License-Identifier: Apache-2.0

package import HoldfastCore
import HoldfastRedisClient

extension RedisLockStore: RecordStore {
    package func write(record request: LockRequest) async throws {
        let isRecorded =
            if request.owner.label == Completion.done.rawValue {
                try await self.replicate(self.commands.markDone(request.resource, for: request.lease))
            } else {
                try await self.acquire(request).isRecorded
            }
        guard isRecorded else {
            throw LockError(.storeUnavailable, "Redis did not accept the record \(request.resource)")
        }
    }

    /// Runs a command that returns whether it has written, and waits for the replicas as a grant does.
    private func replicate(_ command: RedisCommand<Bool>) async throws -> Bool {
        let needed = self.configuration.replicas
        let answer = try await self.client.send(
            to: command.destination,
            isRepeatable: true,
            awaitsReplicas: needed > 0,
            command.request
        )
        guard try command.read(answer) else { return false }
        guard answer.confirmations >= needed else {
            throw LockError(
                .storeUnavailable,
                "\(answer.confirmations) of \(needed) replicas of \(self.configuration) have confirmed the record"
            )
        }
        return true
    }
}

extension RedisLockStore: JobStore {
    package func timeOfDay() async throws -> Duration? {
        do { return .microseconds(try await self.client.run(["TIME"]).clock()) } catch {
            // A user who may only look has no right to the command, and a proxy may answer it itself.
            guard error.code == .storeRefused else { throw error }
            return nil
        }
    }

    package func jobs(named names: [Resource]) async throws -> [Resource: StoredJob] {
        let isCluster = if case .cluster = self.servers { true } else { false }
        return try await self.jobs(named: names, byScript: !isCluster)
    }

    private func jobs(named names: [Resource], byScript: Bool) async throws -> [Resource: StoredJob] {
        var jobs: [Resource: StoredJob] = [:]
        for some in names.chunked(by: LockCommands.locksPerSurvey) {
            let records = try await self.perSlot(some, resource: \.self) {
                self.commands.jobs(named: $0, byScript: byScript)
            }
            for (name, record) in zip(some, records) { jobs[name] = record }
        }
        return jobs
    }

    package func write(_ job: StoredJob, under grant: GrantKey, keptFor retention: Duration) async throws -> Bool {
        try await self.replicate(self.commands.write(job, under: grant, keptFor: retention))
    }

    package func jobs() async throws -> [Resource: StoredJob] {
        var jobs: [Resource: StoredJob] = [:]
        for master in try await self.masters() {
            let names = try await self.client.jobNames(with: self.commands, on: .master(master))
            jobs.merge(try await self.jobs(named: Array(names), byScript: false)) { $1 }
        }
        return jobs
    }
}
