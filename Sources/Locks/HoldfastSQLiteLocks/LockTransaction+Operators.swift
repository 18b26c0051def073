// SPDX-License-Identifier: Apache-2.0

import HoldfastCore
import HoldfastSQLiteClient
import HoldfastSystem

/// The commands of operators.
extension LockTransaction {
    /// Asks the holders of a resource to release it.
    ///
    /// - Returns: The holders, and the channels of their store objects.
    func revoke(_ resource: Resource) throws -> (holders: [Holder], channels: [String]) {
        _ = try self.settled(resource.name)
        let grants = try self.grants(of: resource.name)
        try self.database.run("UPDATE grants SET revoked = 1 WHERE resource = ?", binding: [resource.name])
        for grant in grants { self.signal(.revokeRequested(grant.id), to: grant.client) }
        return (grants.map { $0.holder(at: self.now) }, grants.map(\.client.channel))
    }

    func forceRelease(_ resource: Resource) throws -> [Holder] {
        var entry = try self.settled(resource.name)
        let grants = try self.grants(of: resource.name)
        (entry.grants, entry.otherPermits) = ([], 0)
        for grant in grants {
            try self.delete(grant, of: resource.name)
            try self.remember(grant.id)
            self.signal(.lost(grant.id, .forced), to: grant.client)
            if grant.isAccepted { try self.startLockDelay(&entry, from: self.now, for: grant.lockDelay) }
        }
        try self.promote(&entry)
        return grants.map { $0.holder(at: self.now) }
    }

    /// Returns the status of a resource without changing it, and without expired entries and those of dead processes.
    func status(of resource: Resource) throws -> ResourceStatus {
        let storedEnd = try self.database.integer(
            "SELECT until FROM rests WHERE resource = ?",
            binding: [resource.name]
        )
        .map { Timestamp(nanoseconds: $0) }
        var (grants, delayEnds): ([GrantRow], [Timestamp]) = ([], [])
        for grant in try self.grants(of: resource.name) {
            if grant.expires > self.now, !grant.client.process.isDead {
                grants.append(grant)
            } else if grant.isAccepted, grant.lockDelay > 0 {
                // The next command finds that this holder vanished, and starts its lock delay.
                delayEnds.append(min(grant.expires, self.now).advanced(by: .nanoseconds(grant.lockDelay)))
            }
        }
        let lockDelayEnd = (delayEnds + [storedEnd].compactMap(\.self)).max()
        return ResourceStatus(
            resource: resource,
            holders: grants.map { $0.holder(at: self.now) },
            waiters: grants.compactMap { $0.upgrader(at: self.now) }
                + (try self.waiters(of: resource.name))
                .filter { $0.until > self.now && !$0.client.process.isDead }.map { $0.waiter(at: self.now) },
            restingFor: lockDelayEnd.flatMap { $0 > self.now ? self.now.duration(to: $0) : nil }
        )
    }

    /// Returns the status of all resources that the requests of an owner depend on.
    func reach(of owner: OwnerID) throws -> [ResourceStatus] {
        try WaitForGraph.reach(
            of: owner,
            waits: { owner throws(any Error) in try self.waits(of: owner) },
            status: { resource throws(any Error) in try self.status(of: resource) }
        )
    }

    func survey(_ pattern: ResourcePattern, after cursor: SurveyPage.Cursor?) throws -> SurveyPage {
        var names: [Resource] = []
        var isLast = true
        try self.database.forEachRow(
            of: """
                SELECT resource FROM grants WHERE resource > ?1 AND (label IS NOT 'done' OR resource NOT GLOB '*/done')
                UNION SELECT resource FROM waiters WHERE resource > ?1
                UNION SELECT resource FROM rests WHERE resource > ?1 ORDER BY 1
                """,
            binding: [cursor?.rawValue ?? ""]
        ) { row in
            guard let resource = try? Resource(row.text(0)), pattern.matches(resource) else { return true }
            isLast = names.count < Limits.maximumSurveyPage
            if isLast { names.append(resource) }
            return isLast
        }
        return SurveyPage(
            resources: try names.map { try self.status(of: $0) }.filter { !$0.isFree },
            next: isLast ? nil : names.last.map { SurveyPage.Cursor(rawValue: $0.name) }
        )
    }
}
