// SPDX-License-Identifier: Apache-2.0

import HoldfastCore
import HoldfastTestSupport
import HoldfastTesting
import Synchronization
import Testing
import ZooKeeperTestSupport

@testable import HoldfastZooKeeper

/// Changes of a lock's mode of which the store hears nothing more.
@Suite("Mode changes of ZooKeeper locks with lost replies", .fault, .timeLimit(.minutes(5)), .serialized)
struct LostConversionTests {
    /// A store whose session outlives every fault here.
    private static func store(_ proxy: FaultProxy) throws -> ZooKeeperLockStore {
        try Fixture.store("127.0.0.1:\(proxy.port)", "&session=20s")
    }

    /// A conversion reads its node, replaces it, and reads the new one. The store repeats a read that is cut off.
    @Test("a downgrade whose reply is lost keeps the lock, and later renewals know its mode", arguments: 0...3)
    func downgrade(_ passed: Int) async throws {
        let server = try await ZooKeeperServer()
        let proxy = try FaultProxy(to: server.port)
        let (store, observer) = (try Self.store(proxy), try Fixture.store(server.hosts))
        try await Fixture.running([store, observer]) {
            let request = Fixture.request("convert")
            guard case .granted = try await Fixture.insist(store, request) else { return }
            try await eventually("no watch") { try server.number(after: "Total watches:", in: "wchs") == 1 }
            proxy.cut(afterRequests: passed)
            let reply = try? await store.convert(Conversion(request.key, to: .shared))
            if passed < 2 { #expect(reply != nil) }
            try await eventually("its renewals stay unknown") {
                let renewals = [Renewal(key: request.key, lease: .seconds(60))]
                return (try? await store.renew(renewals)) == [.renewed(revokeRequested: false)]
            }
            let holders = try await observer.status(of: "convert").holders
            #expect(holders.count == 1)
            #expect(holders.first?.mode == store.machine.withLock { $0[request.id]?.hold?.mode })
        }
    }

    @Test(
        "the store finds out the result of a mode change with a lost reply without another request",
        arguments: 0...3
    )
    func unasked(_ passed: Int) async throws {
        let server = try await ZooKeeperServer()
        let proxy = try FaultProxy(to: server.port)
        let (store, observer) = (try Self.store(proxy), try Fixture.store(server.hosts))
        try await Fixture.running([store, observer]) {
            let request = Fixture.request("convert")
            guard case .granted = try await Fixture.insist(store, request) else { return }
            try await eventually("no watch") { try server.number(after: "Total watches:", in: "wchs") == 1 }
            proxy.cut(afterRequests: passed)
            _ = try? await store.convert(Conversion(request.key, to: .shared))
            try await eventually("nobody knows its node") {
                store.machine.withLock { $0[request.id]?.hold.map { $0.successor == nil } } == true
            }
            let mode = try await observer.status(of: "convert").holders.first?.mode
            #expect(mode == store.machine.withLock { $0[request.id]?.hold?.mode })
        }
    }

    @Test("a waiter behind a lock that changes its mode watches its node and does not poll")
    func waiter() async throws {
        let server = try await ZooKeeperServer()
        let store = try Fixture.store(server.hosts, "&session=20s")
        let signals = Signals(of: store)
        try await Fixture.running([store]) {
            let (held, next) = (Fixture.request("changed"), Fixture.request("changed"))
            guard case .granted = try await store.acquire(held) else { return }
            let node = store.machine.withLock { $0[held.id]?.node }
            store.machine.withLock { $0.entries[held.id]?.hold?.successor = node?.name }
            let before = try #require(try server.number(after: "Received: ", in: "srvr"))
            async let answer = store.acquire(next)
            try await Task.sleep(for: .seconds(1))
            let calls = try #require(try server.number(after: "Received: ", in: "srvr")) - before
            #expect(calls < 100)
            guard case .waiting = try await answer else {
                Issue.record("not waiting")
                return
            }
            store.machine.withLock { $0.entries[held.id]?.hold?.successor = nil }
            _ = try await store.release(held.key)
            #expect(await signals.granted(next), "not granted")
        }
    }

    @Test("an upgrade request that is cut off and then withdrawn keeps no reader out", arguments: 0...3)
    func wish(_ passed: Int) async throws {
        let server = try await ZooKeeperServer()
        let proxy = try FaultProxy(to: server.port)
        let (store, other) = (try Self.store(proxy), try Fixture.store(server.hosts, "&session=20s"))
        try await Fixture.running([store, other]) {
            let (old, update) = (Fixture.request("u", mode: .shared), Fixture.request("u", mode: .update))
            guard case .granted = try await other.acquire(old),
                case .granted = try await Fixture.insist(store, update)
            else {
                Issue.record("not granted")
                return
            }
            try await eventually("no watches") { try server.number(after: "Total watches:", in: "wchs") == 2 }
            proxy.cut(afterRequests: passed)
            let upgrade = Conversion(update.key, to: .exclusive, contention: .queue)
            let reply = try? await store.convert(upgrade)
            if passed < 2 { #expect(reply != nil) }
            // As the engine does.
            try await eventually("it is not taken back") {
                guard case .converted? = try? await store.convert(Conversion(update.key, to: .update)) else {
                    return false
                }
                return true
            }
            let reader = Fixture.request("u", mode: .shared)
            guard case .granted = try await other.acquire(reader) else {
                Issue.record("a reader is kept out")
                return
            }
            #expect(store.machine.withLock { $0[update.id]?.hold?.mode } == .update)
            #expect(try await other.status(of: "u").holders.count == 3)
        }
    }

    @Test("an upgrade whose notification is cut off completes when the connection is back", arguments: [0, 1])
    func upgrade(_ passed: Int) async throws {
        let server = try await ZooKeeperServer()
        let proxy = try FaultProxy(to: server.port)
        let (store, reader) = (try Self.store(proxy), try Fixture.store(server.hosts, "&session=20s"))
        let signals = Signals(of: store)
        try await Fixture.running([store, reader]) {
            let (shared, update) = (Fixture.request("u", mode: .shared), Fixture.request("u", mode: .update))
            guard case .granted = try await reader.acquire(shared),
                case .granted = try await Fixture.insist(store, update),
                case .waiting = try await store.convert(Conversion(update.key, to: .exclusive, contention: .queue))
            else {
                Issue.record("not granted and waiting")
                return
            }
            // Its own node and the reader's, and the reader its own.
            try await eventually("no watches") { try server.number(after: "Total watches:", in: "wchs") == 3 }
            proxy.cut(afterRequests: passed)
            _ = try await reader.release(shared.key)
            #expect(await signals.granted(update), "not told")
            #expect(store.machine.withLock { $0[update.id]?.hold?.mode } == .exclusive)
        }
    }
}
