// SPDX-License-Identifier: Apache-2.0

import HoldfastCore
import HoldfastRedisClient

/// The commands for completion records, and for the records of schedules.
extension LockCommands {
    /// Writes the completion record `done`, and returns whether it exists.
    func markDone(_ resource: Resource, for retention: Duration) -> RedisCommand<Bool> {
        let keys = self.keys(of: resource)
        return RedisCommand(destination: .slot(keys.slot)) { encoder, isKnown in
            LockScripts.done.begin(&encoder, keys: 1, arguments: 1, isKnown: isKnown)
            encoder.part(keys.lock)
            encoder.part(max(1, retention.millisecondsRoundedUp))
        } read: { answer throws(LockError) in
            try ScriptReplies.number(answer.reply) == 1
        }
    }

    /// Writes the record of a schedule, and returns whether the grant holds the lock.
    func write(_ job: StoredJob, under grant: GrantKey, keptFor retention: Duration) -> RedisCommand<Bool> {
        let keys = self.keys(of: grant.resource)
        return RedisCommand(destination: .slot(keys.slot)) { encoder, isKnown in
            LockScripts.job.begin(&encoder, keys: 2, arguments: 3, isKnown: isKnown)
            encoder.part(keys.lock)
            encoder.part(keys.job)
            encoder.part(grant.id)
            encoder.part(job.text)
            encoder.part(max(1, retention.millisecondsRoundedUp))
        } read: { answer throws(LockError) in
            try ScriptReplies.number(answer.reply) == 1
        }
    }

    /// Reads the records of one or more schedules, in order; on a cluster, all must be in one slot.
    func jobs(named names: [Resource]) -> RedisCommand<[StoredJob?]> {
        let keys = names.map { self.keys(of: $0) }
        return RedisCommand(destination: keys.first.map { .slot($0.slot) } ?? .any) { encoder, _ in
            encoder.command(["MGET"] + keys.map(\.job))
        } read: { answer throws(LockError) in
            try ScriptReplies.elements(answer.reply, atLeast: names.count).map { $0.text.flatMap(StoredJob.init) }
        }
    }
}

extension RedisClient {
    /// Returns the names of all schedules that have a record on one server.
    func jobNames(with commands: LockCommands, on destination: Destination = .any) async throws -> Set<Resource> {
        var (names, position): (Set<Resource>, UInt64) = ([], 0)
        repeat {
            try Task.checkCancellation()
            let page = try await self.scan(.all, for: .job, with: commands, from: position, on: destination)
            names.formUnion(page.found)
            position = page.next
        } while position != 0
        return names
    }
}
