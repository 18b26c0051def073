// SPDX-License-Identifier: Apache-2.0

import HoldfastCore
import HoldfastKeyValue
import HoldfastTiers
import NIOCore
import Synchronization

// Noticing another list of servers, under which keys were removed elsewhere.
//
// Each server has an item for each namespace that says which keys were its share when a process last began to use the
// namespace. It names no server, because processes may spell and order them differently.
extension MemcachedTier {
    /// The number of keys whose servers stand for the whole placement.
    private static var sampleSize: Int { 1024 }

    /// Returns a digest of the share of each server.
    static func shares(in ring: ServerRing) -> [[UInt8]] {
        var digests = ring.nodes.map { _ in FNV1a() }
        for number in 0..<Self.sampleSize { digests[ring.index(of: "share/\(number)")].add("\(number),".utf8) }
        return digests.map { Array(Hex.text(of: $0.value).utf8) }
    }

    /// Invalidates all entries at the first use of a namespace, if it was last used with another list of servers.
    ///
    /// A server that is down is left out, so that it delays no later call.
    ///
    /// - Throws: `CacheError` if no server answers, or the invalidation fails.
    func checkServerList(for namespace: String) async throws {
        let name = self.names(namespace).share
        guard self.state.withLock({ !$0.checkedLists.contains(name) }) else { return }
        let answers = await withTaskGroup(of: (server: Int, share: Result<[UInt8], any Error>).self) { group in
            for server in self.shares.indices { group.addTask { (server, await self.share(named: name, on: server)) } }
            return await group.reduce(into: [:]) { $0[$1.server] = $1.share }
        }
        var found: [Int: [UInt8]] = [:]
        for case (let server, .success(let share)) in answers { found[server] = share }
        if found.isEmpty { _ = try answers[0]?.get() }
        let outdated = found.filter { $0.value != self.shares[$0.key] }
        // First, so that a process that dies in between leaves the evidence.
        if outdated.values.contains(where: { !$0.isEmpty }) {
            _ = try await self.add([Invalidation(.all, keepFor: CacheLimits.markLife)], in: namespace)
        }
        for server in outdated.keys {
            let item = MetaSet(name, value: self.shares[server], life: .seconds(MetaSet.Life.longest))
            _ = try? await self.send([.set(item)], to: server)
        }
        self.state.withLock { state in
            if state.checkedLists.count >= Self.maximumNamespaces { state.checkedLists = [] }
            state.checkedLists.insert(name)
        }
    }

    /// Reads the share that a server had, and keeps its item for another month; empty if it has none.
    private func share(named name: String, on server: Int) async -> Result<[UInt8], any Error> {
        var get = MetaGet(name)
        get.touch = MetaSet.Life.longest
        do {
            let value = try await self.send([.get(get)], to: server).replies.first?.value
            return .success(value.map { Array($0.readableBytesView) } ?? [])
        } catch {
            return .failure(error)
        }
    }
}
