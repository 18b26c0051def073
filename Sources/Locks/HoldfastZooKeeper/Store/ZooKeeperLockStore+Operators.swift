// SPDX-License-Identifier: Apache-2.0

public import HoldfastCore
import Synchronization

extension ZooKeeperLockStore {
    /// Asks the holders of a resource to release it; see ``LockStore/revoke(_:)``.
    ///
    /// The call takes three round trips, and one more for each holder after the first. It writes the request into the
    /// nodes of all holders. Holdfast's holders are notified at once, and so are Curator's if they are revocable. kazoo
    /// does not support such requests.
    ///
    /// - Parameter resource: The resource.
    /// - Returns: The holders, and the number of those that can receive the request.
    /// - Throws: ``LockError``.
    public func revoke(_ resource: Resource) async throws -> RevokeReply {
        let context = try await self.connect()
        let parent = self.path(of: resource)
        guard let queue = try await self.read(.holders, ofQueueAt: parent, in: context) else {
            return RevokeReply(asked: [], reached: 0)
        }
        var reached = 0
        for index in queue.holders {
            let path = LockPath.child(queue.view.contenders[index].text, of: parent)
            let isKazoo = queue.view.layout == .kazoo
            if try await self.revoke(path, reading: queue.reply(at: index), isKazoo: isKazoo, in: context) {
                reached += 1
            }
        }
        return RevokeReply(asked: self.describe(queue, of: resource).holders, reached: reached)
    }

    /// Writes the request to release the lock into the node of one holder.
    ///
    /// - Parameters:
    ///   - path: The path of the node.
    ///   - reply: The current data of the node.
    ///   - isKazoo: Whether the node has the layout `kazoo`, whose clients do not support the request.
    ///   - context: The connection.
    /// - Returns: Whether the holder can receive the request.
    /// - Throws: ``LockError``.
    private func revoke(
        _ path: String,
        reading reply: CallReply,
        isKazoo: Bool,
        in context: CallContext
    ) async throws -> Bool {
        var reply = reply
        // The holder can write to the node at the same time, but only once.
        for _ in 0..<2 {
            guard reply.code == .ok, let stat = reply.stat else { return false }
            var data = NodeData.read(reply.data)
            data.revoke = true
            guard data.owner != nil || !isKazoo else { return false }
            let bytes = data.owner == nil ? NodeData.curatorsRevocation : data.bytes(with: self.owners)
            let written = await context.reply(to: .write(path: path, data: bytes, version: stat.version))
            switch written.code {
            case .ok: return true
            case .badVersion: reply = await context.reply(to: .read(path: path))
            case .noNode: return false
            default: throw written.code.error(to: "write to \(path)", at: self.address)
            }
        }
        return false
    }

    /// Ends all grants of a resource; see ``LockStore/forceRelease(_:)``.
    ///
    /// The call takes three round trips. It deletes the nodes of all holders, including those of other programs. The
    /// servers then notify the next waiter.
    ///
    /// - Parameter resource: The resource.
    /// - Returns: The previous holders.
    /// - Throws: ``LockError``. The call can have taken effect.
    public func forceRelease(_ resource: Resource) async throws -> [Holder] {
        let context = try await self.connect()
        let parent = self.path(of: resource)
        guard let queue = try await self.read(.holders, ofQueueAt: parent, in: context) else { return [] }
        let holders = self.describe(queue, of: resource).holders
        let names = queue.holders.map { queue.view.contenders[$0] }
        // Holders of this store are notified here if their nodes have no watch yet, and otherwise by the deletes.
        let own = self.machine.withLock { machine in names.compactMap { machine.entry(of: $0) } }
        let replies = await context.replies(to: names.map { .delete(path: LockPath.child($0.text, of: parent)) })
        for reply in replies where reply.code != .ok && reply.code != .noNode {
            throw reply.code.error(to: "delete a holder's node below \(parent)", at: self.address)
        }
        for entry in own {
            guard let node = entry.node?.name.text else { continue }
            self.handle(.changed(entry.attempt, node: node, isDeleted: true), in: context)
        }
        return holders
    }

    /// Returns the holders and waiters of a resource; see ``LockStore/status(of:)``.
    ///
    /// The call takes two round trips, the first of which includes the leader. It lists the queue, and then reads up to
    /// 1000 nodes, some of which can be deleted in between. The queue can have another layout than that of this store.
    ///
    /// - Parameter resource: The resource.
    /// - Returns: The holders and waiters.
    /// - Throws: ``LockError``.
    public func status(of resource: Resource) async throws -> ResourceStatus {
        let context = try await self.connect()
        let queue = try await self.read(.first, ofQueueAt: self.path(of: resource), isCurrent: true, in: context)
        return queue.map { self.describe($0, of: resource) }
            ?? ResourceStatus(resource: resource, holders: [], waiters: [])
    }
}
