// SPDX-License-Identifier: Apache-2.0

import HoldfastCore
import Synchronization

/// Creating and deleting the nodes above those of the requests.
extension ZooKeeperLockStore {
    /// Creates the node of a lock that the session has not used, without waiting for the reply.
    ///
    /// The node of the request follows at once, so a new lock waits for one flush of the servers' disks instead of three.
    /// If the create fails, the request finds that out itself.
    func createAhead(_ path: String, in context: CallContext) {
        guard context.connection.handle.shouldCreate(parent: path) else { return }
        let kind = self.configuration.layout.parentKind
        context.send(.create(path: path, data: [], kind: kind)) { reply in
            if reply.code == .ok, kind == .container { self.deleteOldParents(for: path, in: context) }
        }
    }

    /// Creates the node of a lock and its missing parents.
    func createParents(of path: String, in context: CallContext) async throws {
        // Each create passes through all servers, even if it fails, and the nodes above a lock usually exist.
        if try await self.create([path], in: context) { return }
        var nodes: [String] = []
        // The search uses bytes, because a slash and a combining mark after it form one character.
        for index in path.utf8.indices.dropFirst() where path.utf8[index] == UInt8(ascii: "/") {
            nodes.append(String(path[..<index]))
        }
        nodes.append(path)
        for _ in 0..<Self.maximumRounds where Instant.now < context.deadline {
            if try await self.create(nodes, in: context) { return }
        }
        guard Instant.now < context.deadline else {
            throw ServerCode.late.error(to: "create \(path)", at: self.address)
        }
        throw LockError(.storeUnavailable, "the parent nodes of \(path) are deleted faster than they can be created")
    }

    /// Creates a chain of nodes in one round trip, so that they share a flush.
    ///
    /// - Returns: Whether the last node exists. If not, a parent is missing: the servers also remove empty ones.
    private func create(_ nodes: [String], in context: CallContext) async throws -> Bool {
        // The nodes are deleted from the last to the first.
        var created: [String] = []
        defer { for node in created.reversed() { self.deleteOldParents(for: node, in: context) } }
        var kind = self.configuration.layout.parentKind
        var replies = await context.replies(to: nodes.map { .create(path: $0, data: [], kind: kind) })
        // Servers before 3.5.3 do not support containers.
        if replies.contains(where: { $0.code == .unimplemented }) {
            kind = .persistent
            replies = await context.replies(to: nodes.map { .create(path: $0, data: [], kind: kind) })
        }
        for (node, reply) in zip(nodes, replies) {
            if reply.code == .ok, kind == .container { created.append(node) }
            switch reply.code {
            case .ok, .nodeExists: continue
            // This user may not create the node, but it can exist. If it does not, the next create fails.
            case .noPermission where node != nodes.last: continue
            case .noNode: return false
            default: throw reply.code.error(to: "create \(node)", at: self.address)
            }
        }
        return true
    }

    /// Records a new container, and deletes old ones unless they have children.
    private func deleteOldParents(for new: String, in context: CallContext) {
        for path in self.createdParents.withLock({ $0.add(new, at: .now) }) {
            context.connection.handle.send(.delete(path: path), by: context.deadline) { _ in }
        }
    }
}

extension ZooKeeperConfiguration.Layout {
    /// The type of a lock's node and its parents.
    ///
    /// Servers remove an empty container after a while. For kazoo, the nodes are persistent, because its clients create
    /// them only once.
    var parentKind: ServerCall.NodeKind { self == .kazoo ? .persistent : .container }
}
