// SPDX-License-Identifier: Apache-2.0

import HoldfastCore
import HoldfastSystem
import Synchronization

/// Descriptions of holders and waiters, for status output and to find deadlocks.
extension ZooKeeperLockStore {
    /// A node of a queue, with its data.
    struct ReadNode: Sendable {
        let index: Int
        let reply: CallReply
        var isOwn = false
    }

    // MARK: - Blockers

    /// Returns the position of a request and the holders of the lock.
    func describe(
        _ queued: QueueMachine.QueuePosition,
        below parent: String,
        in context: CallContext
    ) async -> AcquireReply.Waiting {
        let view = queued.view
        let nodes = await self.readHolders(in: view, below: parent, context: context)
        let ages = Self.ages(of: nodes, in: view)
        let index = view.index(of: queued.node.name.text)
        let position = index.map { view.position(of: $0, holders: view.holders(created: ages)) } ?? queued.position
        return AcquireReply.Waiting(
            position: position,
            checkAfter: self.configuration.sessionTimeout
                + min(Limits.checkSpread * (position + 1), Limits.maximumCheckSpread),
            blockers: self.holders(in: view, nodes: nodes, besides: queued.node.name.text)
        )
    }

    /// Returns the holders of a lock, up to the maximum number in a reply.
    func holders(in view: QueueView, below parent: String, in context: CallContext) async -> [Holder] {
        self.holders(in: view, nodes: await self.readHolders(in: view, below: parent, context: context))
    }

    /// Returns the descriptions of holders with the given names.
    func describe(_ names: [LockName], below parent: String, in context: CallContext) async -> [Holder] {
        let named = names.prefix(Limits.maximumBlockers)
        let paths = named.map { LockPath.child($0.text, of: parent) }
        let replies = await context.replies(toReadsOf: paths, sharing: self.holderReads)
        return zip(named, replies).filter { $0.1.code == .ok }.map { self.holder($0.0, node: $0.1, mode: $0.0.mode) }
    }

    /// Reads the nodes that can belong to holders, except for those of this store, which are known.
    private func readHolders(in view: QueueView, below parent: String, context: CallContext) async -> [ReadNode] {
        var known: [ReadNode] = []
        var unknown: [Int] = []
        let indices = view.possibleHolders.prefix(Limits.maximumBlockers)
        self.machine.withLock { machine in
            for index in indices {
                // A grant whose mode is being changed can have another node already.
                if let entry = machine.entry(of: view.contenders[index]), entry.hold?.successor == nil,
                    let node = entry.node
                {
                    known.append(ReadNode(index: index, reply: node.reply, isOwn: true))
                } else {
                    unknown.append(index)
                }
            }
        }
        let paths = unknown.map { LockPath.child(view.contenders[$0].text, of: parent) }
        let replies = await context.replies(toReadsOf: paths, sharing: self.holderReads)
        return known + zip(unknown, replies).map { ReadNode(index: $0, reply: $1) }
    }

    private func holders(in view: QueueView, nodes: [ReadNode], besides name: String = "") -> [Holder] {
        let replies = Dictionary(nodes.map { ($0.index, $0.reply) }) { first, _ in first }
        let own = Set(nodes.filter(\.isOwn).map(\.index))
        let holders = view.holders(created: Self.ages(of: nodes, in: view))
        return holders.compactMap { index in
            guard view.contenders[index].text != name, let reply = replies[index], reply.code == .ok else { return nil }
            let holder = self.holder(view.contenders[index], node: reply, mode: view.mode(of: index, among: holders))
            // A node of this store was not read, and its lock can have been released since.
            return holder.owner == nil && own.contains(index) ? nil : holder
        }
    }

    /// Returns the IDs of the transactions that created the nodes, which matter only if there is an upgrade node.
    private static func ages(of nodes: [ReadNode], in view: QueueView) -> [String: Int64] {
        guard view.contenders.contains(where: { $0.standing == .upgrade }) else { return [:] }
        var created: [String: Int64] = [:]
        for node in nodes { created[view.contenders[node.index].text] = node.reply.stat?.created }
        return created
    }

    // MARK: - Queues

    /// A queue with the data of its nodes.
    struct QueueContents: Sendable {
        let view: QueueView
        var replies: [String: CallReply] = [:]
        /// The indices of the holders.
        var holders: [Int] = []

        func reply(at index: Int) -> CallReply {
            self.replies[self.view.contenders[index].text] ?? CallReply(code: .noNode)
        }
    }

    /// The nodes of a queue to read.
    enum QueuePart {
        case holders
        /// The first 1000 nodes, which take a server about a tenth of a second.
        case first
        case all
    }

    private static var maximumDescribed: Int { 1000 }

    /// Creates a queue from a list of children; it can have another layout than that of this store.
    func view(of list: CallReply) -> QueueView {
        QueueView(of: list.children, expecting: self.configuration.layout)
    }

    /// Reads the queue of a lock.
    ///
    /// - Parameters:
    ///   - part: The nodes to read.
    ///   - parent: The path of the lock's node.
    ///   - isCurrent: Whether to synchronize the server with the leader first.
    ///   - context: The connection.
    /// - Returns: The queue, or `nil` if there are no holders and waiters.
    /// - Throws: ``LockError``.
    func read(
        _ part: QueuePart,
        ofQueueAt parent: String,
        isCurrent: Bool = false,
        in context: CallContext
    ) async throws -> QueueContents? {
        let call = ServerCall.children(of: parent)
        let list = await context.reply(to: isCurrent ? .current(call) : call)
        switch list.code {
        case .ok: return try await self.read(part, of: self.view(of: list), at: parent, in: context)
        case .noNode: return nil
        default: throw list.code.error(to: "list \(parent)", at: self.address)
        }
    }

    /// Reads the nodes of a queue that was already listed.
    private func read(
        _ part: QueuePart,
        of view: QueueView,
        at parent: String,
        in context: CallContext
    ) async throws -> QueueContents? {
        guard !view.contenders.isEmpty else { return nil }
        let calls = self.calls(for: part, in: view, at: parent)
        return try self.contents(of: part, in: view, at: parent, replies: await context.replies(to: calls))
    }

    /// Returns the names of the nodes to read.
    private static func names(of part: QueuePart, in view: QueueView) -> [String] {
        switch part {
        case .holders: view.possibleHolders.map { view.contenders[$0].text }
        case .all: view.contenders.map(\.text)
        case .first: view.contenders.prefix(Self.maximumDescribed).map(\.text)
        }
    }

    /// Returns the calls that read the nodes of a queue.
    func calls(for part: QueuePart, in view: QueueView, at parent: String) -> [ServerCall] {
        Self.names(of: part, in: view).map { .read(path: LockPath.child($0, of: parent)) }
    }

    /// Returns the contents of a queue from the replies to ``calls(for:in:at:)``.
    func contents(
        of part: QueuePart,
        in view: QueueView,
        at parent: String,
        replies: some Sequence<CallReply>
    ) throws(LockError) -> QueueContents {
        var queue = QueueContents(view: view)
        for (name, reply) in zip(Self.names(of: part, in: view), replies) {
            guard reply.code == .ok || reply.code == .noNode else {
                throw reply.code.error(to: "read \(parent)", at: self.address)
            }
            queue.replies[name] = reply
        }
        // Deleted nodes are left out, but requests that they blocked do not hold the lock yet.
        queue.holders = view.holders(created: queue.replies.compactMapValues { $0.stat?.created })
            .filter { queue.reply(at: $0).code == .ok }
        return queue
    }

    /// Returns the status of a resource; for `moment` see ``waiter(_:node:at:)``.
    func describe(_ queue: QueueContents, of resource: Resource, at moment: Int64? = nil) -> ResourceStatus {
        let holders = Set(queue.holders)
        var waiters: [Waiter] = []
        for (index, name) in queue.view.contenders.enumerated() where queue.reply(at: index).code == .ok {
            if name.standing == .upgrade, queue.holders.count > 1 {
                waiters.insert(self.upgrader(name, node: queue.reply(at: index), at: moment), at: 0)
            } else if !holders.contains(index) {
                waiters.append(self.waiter(name, node: queue.reply(at: index), at: moment))
            }
        }
        let described = queue.holders.map { index -> Holder in
            let mode = queue.view.mode(of: index, among: queue.holders)
            return self.holder(queue.view.contenders[index], node: queue.reply(at: index), mode: mode)
        }
        return ResourceStatus(resource: resource, holders: described, waiters: waiters)
    }

    // MARK: - Nodes

    /// Returns the description of a holder.
    func holder(_ name: LockName, node reply: CallReply, mode: LockMode) -> Holder {
        let data = NodeData.read(reply.data)
        let own = self.entry(of: name)
        let hold = own?.hold
        let created = reply.stat?.created ?? 0
        return Holder(
            reference: data.owner == nil && own == nil ? nil : String(name.guid.prefix(8)),
            owner: data.owner ?? own?.request.owner,
            mode: hold?.mode ?? mode,
            fencingToken: hold?.token ?? FencingToken(rawValue: data.token ?? UInt64(clamping: created)),
            heldFor: hold.map { $0.since.duration(to: .now) }
                ?? reply.stat.map { Self.age(of: $0, held: data.held ?? 0) },
            // For holders of other processes, this is how long the lock remains after the process dies.
            remaining: hold.map { Instant.now.duration(to: $0.expires) } ?? data.session.map { .milliseconds($0) },
            isAccepting: hold.map { !$0.isAccepted } ?? false,
            note: own == nil ? data.note : nil
        )
    }

    /// Returns the description of a waiter.
    ///
    /// Deadlock detection compares the ages of waiters and ends the youngest wait in a cycle. Other processes know only
    /// when a node was created, so all processes must calculate the ages from the creation times. Otherwise two
    /// processes in a cycle could each take the other one for the younger, and neither would give up.
    ///
    /// - Parameters:
    ///   - name: The name of the node.
    ///   - reply: The data of the node.
    ///   - moment: The wall clock time from which to calculate all ages of a wait-for graph, or `nil` to use the most
    ///     exact age for status output.
    /// - Returns: The waiter.
    func waiter(_ name: LockName, node reply: CallReply, at moment: Int64? = nil) -> Waiter {
        let data = NodeData.read(reply.data)
        let own = self.entry(of: name)
        let age = own.map { $0.attempt.since.duration(to: .now) } ?? reply.stat.map { Self.age(of: $0) }
        return Waiter(
            reference: String(name.guid.prefix(8)),
            owner: data.owner ?? own?.request.owner,
            mode: name.mode,
            waitingFor: moment.map { moment in reply.stat.map { Self.time(from: $0.createdAt, to: moment) } }
                ?? age.map { $0 + .milliseconds(data.waited ?? 0) },
            holding: data.holding,
            note: own == nil ? data.note : nil
        ).standing(for: own.map(\.waitersInProcess) ?? data.waiters)
    }

    /// Returns the description of a holder as a waiter, while it waits for exclusive mode.
    private func upgrader(_ name: LockName, node reply: CallReply, at moment: Int64?) -> Waiter {
        var waiter = self.waiter(name, node: reply, at: moment)
        waiter.mode = .exclusive
        waiter.holding = [waiter.reference] + waiter.holding.filter { $0 != waiter.reference }
        return waiter
    }

    /// Returns the request of this store to which a node belongs.
    private func entry(of name: LockName) -> QueueMachine.Entry? { self.machine.withLock { $0.entry(of: name) } }

    /// Returns the approximate age of a node, from the wall clocks of the server and of this machine.
    private static func age(of stat: NodeStat, held: Int64 = 0) -> Duration {
        // Other programs can write any value.
        let before = min(max(held, -Self.longestAge), Self.longestAge)
        return max(.zero, Self.time(from: stat.createdAt, to: WallClock.milliseconds) + .milliseconds(before))
    }

    /// The maximum difference between two wall clocks in milliseconds, which is ten years.
    private static var longestAge: Int64 { 10 * 366 * 86_400_000 }

    /// Returns the time between two wall clock times, either of which can have any value.
    private static func time(from start: Int64, to end: Int64) -> Duration {
        let (time, isTooLong) = end.subtractingReportingOverflow(start)
        guard !isTooLong else { return .milliseconds(end < start ? -Self.longestAge : Self.longestAge) }
        return .milliseconds(min(max(time, -Self.longestAge), Self.longestAge))
    }
}

extension QueueMachine.Node {
    /// The reply that a read of the node would get, without its data and its age.
    fileprivate var reply: CallReply {
        let stat = NodeStat(
            created: self.created,
            modified: 0,
            createdAt: WallClock.milliseconds,
            session: 0,
            version: 0,
            children: 0
        )
        return CallReply(code: .ok, stat: stat)
    }
}
