// SPDX-License-Identifier: Apache-2.0

import Holdfast
import HoldfastCore
import HoldfastRedis
import HoldfastTestSupport
import HoldfastTesting
import Testing

/// Three Redis servers, of which one misses a command, is down or is silent.
@Suite("Progress on a majority of Redis servers", .timeLimit(.minutes(15)), .serialized)
final class MajorityProgressTests: Sendable {
    private static let lease: Duration = .seconds(3600)

    private let servers: [RedisServer]
    private let store: RedisQuorumLockStore

    init() async throws {
        self.servers = [try await RedisServer(), try await RedisServer(), try await RedisServer()]
        let hosts = self.servers.map { "127.0.0.1:\($0.port)" }.joined(separator: ",")
        self.store = try RedisQuorumLockStore(url: "redis://\(hosts)?guard=off&timeout=60s")
    }

    deinit { for server in self.servers { server.kill() } }

    private func request(_ name: Resource = "a", mode: LockMode, holding: [LockRequest] = []) -> LockRequest {
        var request = Make.request(name, mode: mode, lease: Self.lease, claimTimeout: Self.lease)
        request.holding = holding.map(\.id.reference)
        request.owner = holding.first?.owner ?? request.owner
        return request
    }

    /// A store of one of the servers, through which a test sees it or changes it alone.
    private func single(_ number: Int) throws -> RedisLockStore {
        try RedisLockStore(url: self.servers[number].url + "?timeout=60s")
    }

    /// Sends a request, and waits until each server knows it.
    @discardableResult
    private func send(_ request: LockRequest) async throws -> AcquireReply {
        let reply = try await self.store.acquire(request)
        for number in self.servers.indices {
            let single = try self.single(number)
            try await eventually("a server does not know the request") {
                let status = try await single.status(of: request.resource)
                return (status.holders.map(\.reference) + status.waiters.map(\.reference)).contains(
                    request.id.reference
                )
            }
        }
        return reply
    }

    private func renew(_ request: LockRequest, as mode: LockMode) async throws -> RenewReply? {
        try await self.store.renew([Renewal(key: request.key, lease: Self.lease, mode: mode, fencingToken: nil)]).first
    }

    // MARK: - Starvation

    @Test func `a waiting writer keeps later readers out, and a waiting reader later writers`() async throws {
        let (first, writer) = (self.request(mode: .shared), self.request(mode: .exclusive))
        let (reader, late) = (self.request(mode: .shared), self.request(mode: .exclusive))
        try #require(try await self.send(first).token != nil)
        try #require(try await self.send(writer).queued != nil)
        #expect(try await self.send(reader).queued != nil)
        self.servers[2].kill()
        _ = try await self.store.release(first.key)
        #expect(try await self.store.acquire(reader).queued != nil)
        #expect(try await self.store.acquire(writer).token != nil)
        _ = try await self.store.release(writer.key)
        #expect(try await self.store.acquire(late).queued != nil)
        #expect(try await self.store.acquire(reader).token != nil)
    }

    @Test(arguments: [1, 3])
    func `a waiting writer whose process has gone keeps no reader out`(count: Int) async throws {
        let url = "redis://" + self.servers.prefix(count).map { "127.0.0.1:\($0.port)" }.joined(separator: ",")
        func open() throws -> any LockStore {
            count == 1
                ? try RedisLockStore(url: url + "?timeout=60s")
                : try RedisQuorumLockStore(url: url + "?guard=off&timeout=60s")
        }
        let readers = try open()
        try #require(try await readers.acquire(self.request(mode: .shared)).token != nil)
        try #require(try await open().acquire(self.request(mode: .exclusive)).queued != nil)
        let reader = self.request(mode: .shared)
        try await eventually("the reader stays out", within: .seconds(60)) {
            try await readers.acquire(reader).token != nil
        }
    }

    @Test func `a cycle through a reader that waits behind a writer is seen`() async throws {
        let (reading, other) = (self.request(mode: .shared), self.request("b", mode: .exclusive))
        let forward = self.request("b", mode: .exclusive, holding: [reading])
        let back = self.request(mode: .shared, holding: [other])
        for request in [reading, other, self.request(mode: .exclusive), forward, back] { try await self.send(request) }
        try await self.store.recordWait(of: forward.owner, for: "b")
        try await eventually("no deadlock is seen", within: .seconds(60)) {
            WaitForGraph(try await self.store.waits(of: back.owner, for: "a")).deadlocks.count == 1
        }
    }

    // MARK: - Repair

    @Test(arguments: [LockMode.exclusive, .update])
    func `a renewal repairs a server that has missed a downgrade`(missed: LockMode) async throws {
        let holder = self.request(mode: missed)
        try await self.send(holder)
        _ = try await self.store.convert(Conversion(holder.key, to: .shared))
        let third = try self.single(2)
        try await eventually { try await third.status(of: "a").holders.map(\.mode) == [.shared] }
        _ = try await third.convert(Conversion(holder.key, to: missed))
        try await eventually("the server keeps its mode", within: .seconds(60)) {
            #expect(try await self.renew(holder, as: .shared) == .renewed(revokeRequested: false))
            return try await third.status(of: "a").holders.map(\.mode) == [.shared]
        }
    }

    @Test func `an upgrade that waits on one server alone is not shown, and a renewal ends it`() async throws {
        let holder = self.request(mode: .update)
        for request in [holder, self.request(mode: .shared)] { try await self.send(request) }
        let upgrade = Conversion(holder.key, to: .exclusive, contention: .queue)
        let third = try self.single(2)
        _ = try await self.store.convert(upgrade)
        _ = try await self.renew(holder, as: .update)
        #expect(try await self.store.status(of: "a").waiters.count == 1, "a renewal leaves a wanted upgrade alone")
        try await eventually { try await third.status(of: "a").waiters.count == 1 }
        _ = try await self.store.convert(Conversion(holder.key, to: .update))
        try await eventually { try await third.status(of: "a").waiters.isEmpty }
        _ = try await third.convert(upgrade)
        #expect(try await self.store.status(of: "a").waiters == [])
        try await eventually("the upgrade still waits", within: .seconds(60)) {
            _ = try await self.renew(holder, as: .update)
            return try await third.status(of: "a").waiters.isEmpty
        }
    }

    @Test func `a lock that two servers have granted outlasts the loss of one of them`() async throws {
        let holder = Make.request("a", lease: Self.lease, contention: .fail)
        try self.servers[1].execute("SET", "a", "the attempt of a rival", "PX", "3600000")
        try #require(try await self.store.acquire(holder).token != nil)
        try await eventually { try self.servers[1].execute("EXISTS", "hf:{a}:h") == "1" }
        self.servers[2].kill()
        try self.servers[1].execute("DEL", "a")
        try await eventually("the lock is not renewed", within: .seconds(60)) {
            try await self.renew(holder, as: .exclusive) == .renewed(revokeRequested: false)
        }
    }

    // MARK: - A silent server

    @Test func `no call waits for a server whose reply cannot change the result`() async throws {
        let (holder, waiter) = (self.request(mode: .exclusive), self.request(mode: .exclusive))
        for request in [holder, waiter] { try await self.send(request) }
        let record = Make.request("done", lease: Self.lease, contention: .fail, label: Completion.done.rawValue)
        let job = StoredJob("record", after: nil, token: .zero)
        let proof = Make.request("proof", contention: .fail)
        self.servers[0].pause()
        #expect(try await self.store.status(of: "a").waiters.count == 1)
        try await self.store.recordWait(of: waiter.owner, for: "a")
        #expect(try await self.store.waits(of: waiter.owner, for: "a").count == 1)
        #expect(try await self.store.revoke("a").asked.count == 1)
        #expect(try await self.store.write(job, under: holder.key, keptFor: Self.lease))
        #expect(try await self.store.jobs(named: ["a"]) == ["a": job])
        try await self.store.write(record: record)
        #expect(try await self.store.record(at: "done") != nil)
        #expect(try await self.store.forceRelease("a").count == 1)
        // A call that had waited for the silent server would have ended the connection to it at its timeout.
        _ = try await self.store.acquire(proof)
        self.servers[0].resume()
        try await eventually("a call has waited for its timeout", within: .seconds(30)) {
            try self.servers[0].execute("EXISTS", "proof") == "1"
        }
    }

    @Test func `doctor does not wait for a server that is down to come of age`() async throws {
        self.servers[2].kill()
        let hosts = self.servers.map { "127.0.0.1:\($0.port)" }
        let findings = await (try RedisQuorumLockStore(url: "redis://\(hosts.joined(separator: ","))?guard=24h"))
            .diagnose()
        let advice = try #require(findings.first { $0.name == "restart guard" }?.advice)
        #expect(!advice.contains(hosts[2]))
    }
}
