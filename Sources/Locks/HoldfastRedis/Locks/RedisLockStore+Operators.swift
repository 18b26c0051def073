// SPDX-License-Identifier: Apache-2.0

public import HoldfastCore
import HoldfastRedisClient

extension RedisLockStore {
    /// Asks the holders of a lock to release it; see ``LockStore/revoke(_:)``.
    ///
    /// Takes one round trip. The reply contains a holder of another library, but such a holder cannot be notified.
    ///
    /// - Parameter resource: The resource.
    /// - Returns: The holders that were asked.
    /// - Throws: ``LockError``.
    public func revoke(_ resource: Resource) async throws -> RevokeReply {
        try await self.client.run(self.commands.revoke(resource))
    }

    /// Takes a lock from its holders; see ``LockStore/forceRelease(_:)``.
    ///
    /// Takes one round trip.
    ///
    /// - Parameter resource: The resource.
    /// - Returns: The former holders.
    /// - Throws: ``LockError``; it is unknown then whether the call took effect.
    public func forceRelease(_ resource: Resource) async throws -> [Holder] {
        try await self.client.run(self.commands.force(resource, minimumToken: self.minimumToken))
    }

    /// Returns the holders and waiters of a lock; see ``LockStore/status(of:)``.
    ///
    /// Takes one round trip. The result includes holders of other libraries, and at most 1,000 waiters.
    ///
    /// - Parameter resource: The resource.
    /// - Returns: Its holders and waiters.
    /// - Throws: ``LockError``.
    public func status(of resource: Resource) async throws -> ResourceStatus {
        try await self.client.run(self.commands.statuses([resource]))[0]
    }

    /// Lists locks; see ``LockStore/survey(_:after:)``.
    ///
    /// Scans the keys of the server in small steps, on a cluster one master after the other. A page can be empty
    /// although more pages follow. Locks that only other libraries have used look like any other key and are not
    /// listed; ``status(of:)`` shows them.
    ///
    /// - Parameters:
    ///   - pattern: The pattern of the names.
    ///   - cursor: `nil` for the first page, then the cursor of the page before.
    /// - Returns: A page, in no order.
    /// - Throws: ``LockError``.
    public func survey(_ pattern: ResourcePattern, after cursor: SurveyPage.Cursor?) async throws -> SurveyPage {
        // The cursor contains the number of a master, on a cluster only, and the cursor of its `SCAN`.
        let parts = (cursor?.rawValue ?? "0").split(separator: ":", omittingEmptySubsequences: false)
        let masters = try await self.masters()
        guard parts.count <= 2, let position = UInt64(parts[parts.count - 1]),
            let number = parts.count == 2 ? Int(parts[0]) : 0, number >= 0
        else { throw LockError(.invalidArgument, "the cursor of the survey is not one of the redis store") }
        // The cluster may have fewer masters than before.
        guard number < masters.count else { return SurveyPage(resources: [], next: nil) }
        let (found, next) = try await self.client.scan(
            pattern,
            with: self.commands,
            from: position,
            on: .master(masters[number])
        )
        // One after the other, so that the requests of others come in between.
        var statuses: [ResourceStatus] = []
        for some in found.chunked(by: LockCommands.locksPerSurvey) {
            statuses += try await self.perSlot(some, resource: \.self) { self.commands.statuses($0) }
        }
        let isLast = next == 0 && number + 1 == masters.count
        let following = next == 0 ? "\(number + 1):0" : masters.count == 1 ? "\(next)" : "\(number):\(next)"
        return SurveyPage(
            resources: statuses.filter { !$0.isFree },
            next: isLast ? nil : SurveyPage.Cursor(rawValue: following)
        )
    }
}

extension RedisLockStore: HolderRenamingStore {
    package func renameHolder(of grant: GrantKey, to owner: OwnerID) async throws {
        let channel = self.knownMaster(of: grant.resource)?.channel ?? self.channel
        _ = try await self.client.run(self.commands.renameHolder(of: grant, to: owner, channel: channel))
    }
}
