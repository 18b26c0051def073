// SPDX-License-Identifier: Apache-2.0

public import HoldfastCore
import HoldfastSystem
import Synchronization

/// The record of what each owner waits for, which is used to find deadlocks.
///
/// It consists of ephemeral nodes `root/.holdfast/waits/OWNER-HASH`, whose data are the names of resources. With
/// ``ZooKeeperConfiguration/Access/creator`` each user has a separate node `root/.holdfast-HASH`. This is sufficient,
/// because users cannot use each other's locks, so that no deadlock involves several users.
extension ZooKeeperLockStore {
    /// The path of the node that contains the record.
    var waitsNode: String { "\(self.ownNode)/waits" }

    /// Returns the status of the resources that an owner's requests depend on; see ``LockStore/waits(of:for:)``.
    ///
    /// The first call for a request creates a node. The given resource takes two round trips, and each further step of
    /// the chain three. The result is not a snapshot of one moment, so the caller reads twice before it reports a
    /// deadlock. Beyond the given wait, it contains only those that stores with the same root have recorded.
    ///
    /// - Parameters:
    ///   - owner: The owner.
    ///   - resource: A resource that the owner waits for.
    /// - Returns: The status of at most ``Limits/maximumWaitGraph`` resources.
    /// - Throws: ``LockError``.
    public func waits(of owner: OwnerID, for resource: Resource) async throws -> [ResourceStatus] {
        let context = try await self.connect()
        let now = WallClock.milliseconds
        async let first = self.status(of: resource, awaitedBy: owner, at: now, in: context)
        try await self.register(owner, waitingFor: resource, in: context)
        var registrations = try await self.registrations(in: context)
        registrations[owner.id]?.removeAll { $0 == Self.registration(of: owner, for: resource) }

        var found: [ResourceStatus] = []
        var resources: Set<Resource> = []
        var owners: Set<OwnerID> = [owner]
        var next = [owner]
        func add(_ status: ResourceStatus?) {
            guard let status else { return }
            found.append(status)
            resources.insert(status.resource)
            let inTheWay = status.holders.compactMap(\.owner) + status.waiters.compactMap(\.owner)
            next += inTheWay.filter { owners.insert($0).inserted }
        }
        add(try await first)
        while let owner = next.popLast() {
            let names = registrations[owner.id] ?? []
            let replies = await context.replies(to: names.map { .read(path: "\(self.waitsNode)/\($0)") })
            for reply in replies where reply.code == .ok {
                guard let text = String(validating: reply.data, as: UTF8.self), let resource = try? Resource(text),
                    !resources.contains(resource)
                else { continue }
                guard found.count < Limits.maximumWaitGraph else { return Self.withoutDebts(found) }
                add(try await self.status(of: resource, awaitedBy: owner, at: now, in: context))
            }
        }
        return Self.withoutDebts(found)
    }

    /// Returns the names of the nodes in the record, by the ids of their owners.
    private func registrations(in context: CallContext) async throws -> [String: [String]] {
        let list = await context.reply(to: .children(of: self.waitsNode))
        guard list.code == .ok || list.code == .noNode else {
            throw list.code.error(to: "list \(self.waitsNode)", at: self.address)
        }
        return Dictionary(grouping: list.children) { String($0[..<($0.lastIndex(of: "-") ?? $0.startIndex)]) }
    }

    private static func registration(of owner: OwnerID, for resource: Resource) -> String {
        "\(owner.id)-\(Hex.text(of: FNV1a.hash(resource.name.utf8)))"
    }

    /// Returns the status of a resource; `nil` if the wait of the owner has ended, whose node can still exist.
    private func status(
        of resource: Resource,
        awaitedBy owner: OwnerID,
        at moment: Int64,
        in context: CallContext
    ) async throws -> ResourceStatus? {
        guard let queue = try await self.read(.all, ofQueueAt: self.path(of: resource), in: context) else { return nil }
        let status = self.describe(queue, of: resource, at: moment)
        return status.waiters.contains { $0.owner == owner } ? status : nil
    }

    /// Records a wait with one round trip; see ``LockStore/recordWait(of:for:)``.
    ///
    /// - Throws: ``LockError``.
    public func recordWait(of owner: OwnerID, for resource: Resource) async throws {
        try await self.register(owner, waitingFor: resource, in: try await self.connect())
    }

    /// Adds the same time to all waits, so that none is negative.
    ///
    /// Negative times occur if the servers' clock is ahead of this machine's, or if a wait began after the reference
    /// time.
    private static func withoutDebts(_ statuses: [ResourceStatus]) -> [ResourceStatus] {
        let debt = statuses.flatMap(\.waiters).compactMap(\.waitingFor).min() ?? .zero
        guard debt < .zero else { return statuses }
        return statuses.map { status in
            var status = status
            for index in status.waiters.indices { status.waiters[index].waitingFor? -= debt }
            return status
        }
    }

    /// Records that an owner waits for a resource, if a request of this store does.
    private func register(_ owner: OwnerID, waitingFor resource: Resource, in context: CallContext) async throws {
        let path = "\(self.waitsNode)/\(Self.registration(of: owner, for: resource))"
        let connection = context.connection
        let isNew = self.machine.withLock { machine in
            machine.register(path, owner: owner, resource: resource, epoch: connection.epoch)
        }
        guard isNew else { return }
        do {
            try await self.createRegistration(path, for: resource, in: context)
        } catch {
            self.machine.withLock { $0.unregister(path) }
            throw error
        }
        // If the wait ended before the node was created, nothing else would delete the node.
        if !self.machine.withLock({ $0.hasRegistration(path, epoch: connection.epoch) }) {
            self.deletions.delete(path, over: connection)
        }
    }

    private func createRegistration(_ path: String, for resource: Resource, in context: CallContext) async throws {
        let call = ServerCall.create(path: path, data: Array(resource.name.utf8), kind: .ephemeral)
        var created = await context.reply(to: call)
        while created.code == .noNode, Instant.now < context.deadline {
            try await self.createParents(of: self.waitsNode, in: context)
            created = await context.reply(to: call)
        }
        guard created.code == .ok || created.code == .nodeExists else {
            // The node can have been created although the reply was lost.
            if !created.code.hadNoEffect {
                self.deletions.delete(path, over: context.connection)
            }
            throw created.code.error(to: "create a node below \(self.waitsNode)", at: self.address)
        }
    }
}
