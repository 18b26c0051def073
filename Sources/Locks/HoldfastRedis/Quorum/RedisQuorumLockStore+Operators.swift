// SPDX-License-Identifier: Apache-2.0

public import HoldfastCore
import HoldfastRedisClient

extension RedisQuorumLockStore {
    /// Asks the holders of a lock to release it; see ``LockStore/revoke(_:)``.
    ///
    /// Takes one round trip to all servers at the same time.
    ///
    /// - Parameter resource: The resource.
    /// - Returns: The holders that were asked: those with a majority.
    /// - Throws: ``LockError`` if no majority answers.
    public func revoke(_ resource: Resource) async throws -> RevokeReply {
        let answers = try await self.askAll(self.nodes[0].commands.revoke(resource)) { replies in
            StatusMerge.isDecided(byHolders: replies.map(\.asked), of: self.nodes.count)
        }.compactMap(\.self)
        return RevokeReply(
            asked: StatusMerge.holders(answers.map(\.asked), needed: self.needed),
            reached: answers.map(\.reached).max() ?? 0
        )
    }

    /// Takes a lock from its holders; see ``LockStore/forceRelease(_:)``.
    ///
    /// Takes one round trip to all servers at the same time. A server that does not answer keeps its grants until their
    /// leases expire, but the majority decides without it.
    ///
    /// - Parameter resource: The resource.
    /// - Returns: The former holders with a majority.
    /// - Throws: ``LockError`` if no majority answers; it is unknown then whether the call took effect.
    public func forceRelease(_ resource: Resource) async throws -> [Holder] {
        let answers = try await self.askAll(self.nodes[0].commands.force(resource)) { holders in
            // A record counts while any server has a copy.
            holders.joined().allSatisfy { $0.completion == nil }
                && StatusMerge.isDecided(byHolders: holders, of: self.nodes.count)
        }
        return StatusMerge.holders(answers.compactMap(\.self), needed: self.needed)
    }

    /// Returns the holders and waiters of a lock; see ``LockStore/status(of:)``.
    ///
    /// Takes one round trip to all servers at the same time. The holders and waiters are those of a majority, including
    /// holders of other libraries.
    ///
    /// - Parameter resource: The resource.
    /// - Returns: Its holders and waiters.
    /// - Throws: ``LockError`` if no majority answers.
    public func status(of resource: Resource) async throws -> ResourceStatus {
        let answers = try await self.askAllForStatuses(of: [resource]) {
            StatusMerge.isDecided(by: $0, of: self.nodes.count)
        }
        return StatusMerge.status(of: resource, answers.compactMap { $0?.first }, of: self.nodes.count)
    }

    /// Lists locks; see ``LockStore/survey(_:after:)``.
    ///
    /// Scans the keys of one server after the other in small steps, and returns the state of each lock on a majority. A
    /// page can be empty although more pages follow.
    ///
    /// - Parameters:
    ///   - pattern: The pattern of the names.
    ///   - cursor: `nil` for the first page, then the cursor of the page before.
    /// - Returns: A page, in no order.
    /// - Throws: ``LockError``.
    public func survey(_ pattern: ResourcePattern, after cursor: SurveyPage.Cursor?) async throws -> SurveyPage {
        let parts = (cursor?.rawValue ?? "0:0").split(separator: ":").map { UInt64($0) }
        guard parts.count == 2, let server = parts[0], let position = parts[1], server < UInt64(self.nodes.count) else {
            throw LockError(.invalidArgument, "the cursor of the survey is not one of the redis quorum store")
        }
        let number = Int(server)
        let (found, next) = try await self.scan(pattern, on: number, from: position)
        var resources: [ResourceStatus] = []
        for some in found.chunked(by: LockCommands.locksPerSurvey) {
            // Each server has to say what its own scan finds, so all are awaited.
            let answers = try await self.askAllForStatuses(of: some) { _ in false }
            for (index, resource) in some.enumerated() {
                let known = answers.map { $0?[index] }
                // The first server that has a lock reports it, so that it is listed once.
                let isKnownBefore = known[..<number].contains { $0?.isFree == false }
                let status = StatusMerge.status(of: resource, known.compactMap(\.self), of: self.nodes.count)
                if !isKnownBefore, !status.isFree { resources.append(status) }
            }
        }
        let following = next == 0 ? "\(number + 1):0" : "\(number):\(next)"
        let isLast = next == 0 && number + 1 == self.nodes.count
        return SurveyPage(resources: resources, next: isLast ? nil : SurveyPage.Cursor(rawValue: following))
    }

    /// Scans a part of the keys of one server.
    private func scan(
        _ pattern: ResourcePattern,
        on number: Int,
        from position: UInt64
    ) async throws(LockError) -> (found: [Resource], next: UInt64) {
        do {
            let node = self.nodes[number]
            return try await node.client.scan(pattern, with: node.commands, from: position)
        } catch  where error.code == .storeUnavailable {
            // A lock with a majority is also on another server that answers.
            return ([], 0)
        }
    }

    func askAllForStatuses(
        of resources: [Resource],
        isDecided: @escaping @Sendable ([[ResourceStatus]]) -> Bool
    ) async throws -> [[ResourceStatus]?] {
        let commands = self.nodes[0].commands
        return try await self.askAll { node, done in
            node.run(for: resources, command: { commands.statuses($0) }, done: done)
        } isDecided: {
            isDecided($0)
        }
    }

    /// Sends a command to all servers; see ``askAll(_:isDecided:)``.
    func askAll<Reply: Sendable>(
        _ command: RedisCommand<Reply>,
        isDecided: @escaping @Sendable ([Reply]) -> Bool
    ) async throws -> [Reply?] {
        try await self.askAll({ node, done in node.run(command, done: done) }, isDecided: isDecided)
    }

    /// Asks all servers, and waits until a majority has decided or all reachable ones have replied.
    ///
    /// - Parameters:
    ///   - ask: Asks one server.
    ///   - isDecided: Returns whether the replies of a majority are sufficient, whatever the other servers say.
    /// - Returns: The reply of each server; `nil` for those without one.
    /// - Throws: ``LockError`` if no majority answers.
    func askAll<Reply: Sendable>(
        _ ask: @Sendable (QuorumNode, @escaping @Sendable (Result<Reply, LockError>) -> Void) -> Void,
        isDecided: @escaping @Sendable ([Reply]) -> Bool
    ) async throws -> [Reply?] {
        let needed = self.needed
        let waitsForAll = self.configuration.waitsForAll
        let outcome = await FanOut.run(self.nodes.count) { number, done in
            ask(self.nodes[number], done)
        } decide: { (answers: [Result<Reply, LockError>?]) -> Result<[Reply?], LockError>? in
            let replies = answers.map { try? $0?.get() }
            let known = replies.compactMap(\.self)
            let isComplete = !answers.contains { $0 == nil }
            guard known.count >= needed else {
                return isComplete ? .failure(Self.silence(answers, answered: known.count, needed: needed)) : nil
            }
            return isComplete || !waitsForAll && isDecided(known) ? .success(replies) : nil
        }
        return try outcome.get()
    }
}

extension RedisQuorumLockStore: HolderRenamingStore {
    package func renameHolder(of grant: GrantKey, to owner: OwnerID) async throws {
        let node = self.nodes[0]
        _ = try await self.askAll(node.commands.renameHolder(of: grant, to: owner, channel: node.channel)) { _ in true }
    }
}
