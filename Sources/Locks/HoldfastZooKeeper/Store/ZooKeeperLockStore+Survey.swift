// SPDX-License-Identifier: Apache-2.0

public import HoldfastCore

extension ZooKeeperLockStore {
    /// Returns the status of all resources that are not free; see ``LockStore/survey(_:after:)``.
    ///
    /// The store reads the nodes below the root in the order of their paths, a few hundred at a time: one read for each
    /// node, and one for each holder and waiter of a matching resource. The server can be slightly behind the leader.
    /// The result includes locks of other layouts, and the number of nodes that the user may not read.
    ///
    /// - Parameters:
    ///   - pattern: The pattern of the resource names.
    ///   - cursor: The end of the previous page, or `nil` for the first page.
    /// - Returns: A page of resources, ordered by path.
    /// - Throws: ``LockError``.
    public func survey(_ pattern: ResourcePattern, after cursor: SurveyPage.Cursor?) async throws -> SurveyPage {
        let layout = self.configuration.layout
        var walk = NodeWalk(root: self.configuration.root, layout: layout, after: cursor?.rawValue)
        var page: [ResourceStatus] = []
        var last: String?
        var hidden = 0
        while let nodes = walk.next() {
            // Each step has its own deadline, because a large tree can take longer than one call may.
            let context = try await self.connect()
            let replies = await context.replies(to: nodes.map { .children(of: $0.path) })
            var contents: [NodeWalk.Contents] = []
            for (node, reply) in zip(nodes, replies) {
                switch reply.code {
                case .ok: contents.append(self.contents(of: node.path, in: reply, matching: pattern))
                // The node was deleted in the meantime.
                case .noNode: contents.append(NodeWalk.Contents())
                case .noPermission where node.path != self.rootNode:
                    hidden += 1
                    contents.append(NodeWalk.Contents())
                default: throw reply.code.error(to: "list \(node.path)", at: self.address)
                }
            }
            walk.add(contents)
            var found = walk.takeFound()[...]
            while !found.isEmpty {
                guard page.count < Limits.maximumSurveyPage else {
                    return SurveyPage(
                        resources: page,
                        next: last.map { SurveyPage.Cursor(rawValue: $0) },
                        hidden: hidden
                    )
                }
                let locks = Self.nextLocks(in: &found, atMost: Limits.maximumSurveyPage - page.count)
                last = locks.last?.path
                page += try await self.statuses(of: locks)
            }
        }
        return SurveyPage(resources: page, next: nil, hidden: hidden)
    }

    /// The number of nodes from which on another lock is read separately.
    private static let nodesPerRead = 256

    /// Removes and returns locks that are read together: at least one, and no more than a server reads quickly.
    private static func nextLocks(in found: inout ArraySlice<NodeWalk.Lock>, atMost limit: Int) -> [NodeWalk.Lock] {
        var (locks, nodes) = ([NodeWalk.Lock](), 0)
        while locks.count < limit, nodes < Self.nodesPerRead, let lock = found.popFirst() {
            locks.append(lock)
            nodes += lock.view.contenders.count
        }
        return locks
    }

    /// Reads the queues of locks together, and returns the status of those that are not free.
    private func statuses(of locks: [NodeWalk.Lock]) async throws -> [ResourceStatus] {
        let calls = locks.map { self.calls(for: .first, in: $0.view, at: $0.path) }
        var replies = try await self.connect().replies(to: Array(calls.joined()))[...]
        return try zip(locks, calls).compactMap { lock, calls in
            defer { replies.removeFirst(calls.count) }
            let own = replies.prefix(calls.count)
            let queue = try self.contents(of: .first, in: lock.view, at: lock.path, replies: own)
            let status = self.describe(queue, of: lock.resource)
            return status.isFree ? nil : status
        }
    }

    /// Returns the children of a node, and its lock if it has a queue and the name of the lock matches a pattern.
    private func contents(
        of path: String,
        in reply: CallReply,
        matching pattern: ResourcePattern
    ) -> NodeWalk.Contents {
        let view = self.view(of: reply)
        let (root, names) = (self.configuration.root, self.configuration.names)
        guard !view.contenders.isEmpty, let resource = LockPath.resource(at: path, below: root, names: names),
            pattern.matches(resource)
        else { return NodeWalk.Contents(children: reply.children) }
        let lock = NodeWalk.Lock(path: path, resource: resource, view: view)
        return NodeWalk.Contents(children: reply.children, lock: lock)
    }
}
