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
    ///
    /// With `byScript`, the read takes the way of the write through a proxy. A list needs no right to run scripts, and a
    /// cluster finds the records by their slot.
    func jobs(named names: [Resource], byScript: Bool) -> RedisCommand<[StoredJob?]> {
        let keys = names.map { self.keys(of: $0) }
        return RedisCommand(destination: keys.first.map { .slot($0.slot) } ?? .any) { encoder, isKnown in
            guard byScript, let first = keys.first else { return encoder.command(["MGET"] + keys.map(\.job)) }
            LockScripts.readJobs.begin(&encoder, keys: keys.count + 1, arguments: 0, isKnown: isKnown)
            encoder.part(first.lock)
            for key in keys { encoder.part(key.job) }
        } read: { answer throws(LockError) in
            try ScriptReplies.elements(answer.reply, atLeast: names.count).map(Self.job)
        }
    }

    /// Reads one element of a reply, in whose place a proxy puts the error of its server.
    private static func job(in element: RedisReply) throws(LockError) -> StoredJob? {
        if element == .null { return nil }
        if case .error(let line) = element {
            throw LockError(.storeUnavailable, "the record of a schedule was not read: \(line)")
        }
        guard case .string = element, let text = element.text else { throw ScriptReplies.unreadable }
        return StoredJob(text: text)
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
