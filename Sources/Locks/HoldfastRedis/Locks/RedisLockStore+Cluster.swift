// SPDX-License-Identifier: Apache-2.0

public import HoldfastCore
import HoldfastRedisClient
import NIOCore

/// The choice of the server that has a lock, which on a cluster is one of several.
extension RedisLockStore {
    /// Returns the master that has a lock.
    func master(of resource: Resource) async throws(LockError) -> RedisMaster {
        switch self.servers {
        case .one(let master): return master
        case .cluster(let cluster): return try await cluster.master(of: self.commands.keys(of: resource).slot)
        }
    }

    /// Returns the master that has a lock, if the store knows it already.
    func knownMaster(of resource: Resource) -> RedisMaster? {
        switch self.servers {
        case .one(let master): master
        case .cluster(let cluster): cluster.knownMaster(of: self.commands.keys(of: resource).slot)
        }
    }

    /// Returns a number that differs between the masters of a cluster; see ``LockStore/server(of:)``.
    ///
    /// - Parameter resource: The resource.
    /// - Returns: The number of its master, or 0 if the master is not known yet.
    public func server(of resource: Resource) -> Int {
        guard case .cluster = self.servers else { return 0 }
        return Self.number(ofServerAt: self.knownMaster(of: resource)?.address)
    }

    static func number(ofServerAt address: RedisAddress?) -> Int { address?.hashValue ?? 0 }

    /// Returns all masters.
    func masters() async throws(LockError) -> [RedisMaster] {
        switch self.servers {
        case .one(let master): [master]
        case .cluster(let cluster): try await cluster.masters()
        }
    }

    /// Waits for the subscription to a master within the timeout of a call, and returns its status.
    func status(_ master: RedisMaster) async -> Subscription.Status {
        await master.subscription.status(by: self.client.deadline)
    }

    /// The interval for looking for another master while there is no subscription.
    private static let refreshInterval: TimeAmount = .milliseconds(100)

    /// Waits for the subscription to the master that has a lock, within the timeout of a call.
    ///
    /// On a cluster, the slot map is refreshed meanwhile, because the node may be dead and another one may have its
    /// slots. If no master has the slot, refreshing the map can take another timeout.
    ///
    /// - Parameter resource: The lock.
    /// - Returns: The last master that was tried, and the status of its subscription.
    /// - Throws: ``LockError`` if no master has the slot; no request was sent then.
    func listening(
        for resource: Resource
    ) async throws(LockError) -> (master: RedisMaster, status: Subscription.Status) {
        let deadline = self.client.deadline
        guard case .cluster(let cluster) = self.servers else {
            let master = try await self.master(of: resource)
            return (master, await master.subscription.status(by: deadline))
        }
        while true {
            let next = min(deadline, .now() + Self.refreshInterval)
            do {
                let master = try await self.master(of: resource)
                let status = await master.subscription.status(by: next)
                guard status == .late, .now() < deadline, cluster.isOpen else { return (master, status) }
            } catch {
                guard error.code == .storeUnavailable, .now() < deadline, cluster.isOpen else { throw error }
                await self.client.pause(until: next)
            }
            cluster.refreshSoon()
        }
    }

    /// The largest number of locks in one command, which takes about 3 ms of the server's time.
    ///
    /// Other clients wait meanwhile.
    private static var locksPerCommand: Int { 100 }

    /// Runs a command for several locks.
    ///
    /// One server gets a command for each ``locksPerCommand`` locks. A cluster gets separate ones for each slot, and a
    /// proxy that may distribute keys over several servers gets one for each lock. All are sent at the same time.
    ///
    /// - Parameters:
    ///   - items: The items, at least one.
    ///   - resource: Returns the lock of an item.
    ///   - unknown: The reply for items whose command fails while others succeed; `nil` to throw the error.
    ///   - client: The client that sends the commands; `nil` for the usual one.
    ///   - command: Returns the command for some of the items, whose reply has an element for each.
    /// - Returns: A reply for each item, in order.
    /// - Throws: ``LockError``.
    func perSlot<Item: Sendable, Reply: Sendable>(
        _ items: [Item],
        resource: (Item) -> Resource,
        orElse unknown: Reply? = nil,
        by client: RedisClient? = nil,
        command: ([Item]) -> RedisCommand<[Reply]>
    ) async throws(LockError) -> [Reply] {
        let client = client ?? self.client
        var groups: [[Int]]
        if case .cluster = self.servers {
            var slots: [RedisSlot: [Int]] = [:]
            for (index, item) in items.enumerated() {
                slots[self.commands.keys(of: resource(item)).slot, default: []].append(index)
            }
            groups = Array(slots.values)
        } else {
            if items.count == 1 { return try await client.run(command(items)) }
            let hasAllKeys = await client.hasAllKeys()
            if hasAllKeys, items.count <= Self.locksPerCommand { return try await client.run(command(items)) }
            groups = hasAllKeys ? [Array(items.indices)] : items.indices.map { [$0] }
        }
        groups = groups.flatMap { $0.chunked(by: Self.locksPerCommand) }
        var outcomes = await Self.outcomes(of: groups, by: client) { command($0.map { items[$0] }) }
        // While a slot migrates, its locks can be on different nodes.
        let moving = outcomes.indices.filter { index in
            guard outcomes[index].indices.count > 1, case .failure(let error) = outcomes[index].reply
            else { return false }
            return (error.underlying as? RedisErrorLine)?.isMigrating == true
        }
        if !moving.isEmpty {
            let alone = moving.flatMap { outcomes[$0].indices.map { [$0] } }
            for index in moving.reversed() { outcomes.remove(at: index) }
            outcomes += await Self.outcomes(of: alone, by: client) { command($0.map { items[$0] }) }
        }
        var replies = [Reply?](repeating: nil, count: items.count)
        let isAnswered = outcomes.contains { if case .success = $0.reply { true } else { false } }
        for (indices, outcome) in outcomes {
            switch outcome {
            case .success(let some): for (index, reply) in zip(indices, some) { replies[index] = reply }
            case .failure(let error):
                guard isAnswered, let unknown else { throw error }
                for index in indices { replies[index] = unknown }
            }
        }
        let complete = replies.compactMap(\.self)
        guard complete.count == items.count else { throw ScriptReplies.unreadable }
        return complete
    }

    private typealias Outcome<Reply: Sendable> = (indices: [Int], reply: Result<[Reply], LockError>)

    /// Runs a command for each group, all at the same time.
    private static func outcomes<Reply: Sendable>(
        of groups: [[Int]],
        by client: RedisClient,
        command: ([Int]) -> RedisCommand<[Reply]>
    ) async -> [Outcome<Reply>] {
        let commands = groups.map { indices in (indices, command(indices)) }
        return await withTaskGroup(of: Outcome<Reply>.self) { group in
            for (indices, command) in commands {
                group.addTask {
                    let reply: Result<[Reply], LockError>
                    do throws(LockError) {
                        reply = .success(try await client.run(command))
                    } catch {
                        reply = .failure(error)
                    }
                    return (indices, reply)
                }
            }
            return await group.reduce(into: []) { $0.append($1) }
        }
    }
}
