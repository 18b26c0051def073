// SPDX-License-Identifier: Apache-2.0

public import HoldfastCore
import HoldfastRedisClient

extension RedisQuorumLockStore {
    /// Records a wait with one round trip; see ``LockStore/recordWait(of:for:)``.
    ///
    /// - Throws: ``LockError``.
    public func recordWait(of owner: OwnerID, for resource: Resource) async throws {
        _ = try await self.askAll(self.nodes[0].commands.recordWait(of: owner, for: resource)) { _ in true }
    }

    /// Returns the locks that an owner waits for, and those that their holders wait for; see
    /// ``LockStore/waits(of:for:)``.
    ///
    /// Takes two round trips to all servers at the same time: the first finds the locks that each server remembers, the
    /// second reads their state on a majority. If that shows a deadlock, the call waits for all servers that can be
    /// reached, because different majorities can disagree about which of its requests is the youngest.
    ///
    /// - Parameters:
    ///   - owner: The owner.
    ///   - resource: A resource that it waits for.
    /// - Returns: The resources, at most ``Limits/maximumWaitGraph``.
    /// - Throws: ``LockError``.
    public func waits(of owner: OwnerID, for resource: Resource) async throws -> [ResourceStatus] {
        let answers = try await self.askAll(self.nodes[0].commands.waits(of: owner, for: resource)) { _ in true }
        let found = Set(answers.compactMap(\.self).joined().map(\.resource)).sorted()
        let resources = Array(found.prefix(Limits.maximumWaitGraph))
        guard !resources.isEmpty else { return [] }
        let readings = try await self.askAll { node, done in
            node.run(for: resources, command: { node.commands.timedStatuses($0) }, done: done)
        } isDecided: { readings in
            StatusMerge.isDecided(by: readings.map { $0.map(\.status) }, of: self.nodes.count)
                && WaitForGraph(self.merge(readings, of: resources)).deadlocks.isEmpty
        }
        return self.merge(readings.compactMap(\.self), of: resources)
    }

    private func merge(_ readings: [[TimedStatus]], of resources: [Resource]) -> [ResourceStatus] {
        let statuses = Dictionary(grouping: TimedStatus.aligned(readings.flatMap(\.self)), by: \.resource)
        return resources.map { StatusMerge.status(of: $0, statuses[$0] ?? [], of: self.nodes.count) }
    }
}
