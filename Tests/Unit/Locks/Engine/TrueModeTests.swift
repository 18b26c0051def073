// SPDX-License-Identifier: Apache-2.0

import Holdfast
import HoldfastCore
import HoldfastTestSupport
import HoldfastTesting
import Synchronization
import Testing

@Suite("The mode on which a holder relies", .timeLimit(.minutes(15)))
struct TrueModeTests {
    private static let silence = LockError(.storeUnavailable, "no reply")

    @Test(arguments: [LockMode.exclusive, .update])
    func `an inner downgrade leaves the mode of the outer scope`(outer: LockMode) throws {
        try Bench.run { bench in
            try await bench.locks.withLock("a", mode: outer) { lease in
                try await bench.locks.withLock("a", mode: .update) { inner in
                    try await inner.upgrade()
                    try await inner.downgrade()
                }
                #expect(lease.mode == outer)
                #expect(try await bench.storedModes == [outer])
            }
        }
    }

    @Test func `an outer downgrade takes effect when the inner writer has left`() throws {
        try Bench.run { bench in
            try await bench.locks.withLock("a") { lease in
                let inner = try await bench.locks.acquire("a")
                try await lease.downgrade()
                #expect(try await bench.storedModes == [.exclusive])
                await inner.release()
                try await bench.sleep(.milliseconds(10))
                #expect(try await bench.storedModes == [.shared])
            }
        }
    }

    @Test func `a released handle cannot downgrade the lock`() throws {
        try Bench.run { bench in
            try await bench.locks.withLock("a") { lease in
                let inner = try await bench.locks.withLock("a") { $0 }
                await #expect(throws: LockError.self) { try await inner.downgrade() }
                #expect(lease.mode == .exclusive)
            }
        }
    }

    @Test func `after a downgrade without a reply, an upgrade waits for the readers`() throws {
        try Bench.run { bench in
            let lease = try await bench.locks.acquire("a")
            bench.store.script.withLock { $0.afterConvert = { _ in throw Self.silence } }
            await #expect(throws: LockError.self) { try await lease.downgrade(to: .update) }
            #expect(lease.mode == .update)
            bench.store.script.withLock { $0.afterConvert = nil }
            try #require(try await bench.store.acquire(Make.request("a", mode: .shared)).token != nil)
            let error = await #expect(throws: LockError.self) { try await lease.upgrade(waitingAtMost: .seconds(1)) }
            #expect(error?.code == .timeout)
        }
    }

    @Test func `a downgrade that did not arrive is repeated`() throws {
        try Bench.run { bench in
            let lease = try await bench.locks.acquire("a")
            bench.store.cutOff()
            await #expect(throws: LockError.self) { try await lease.downgrade() }
            try await bench.sleep(.seconds(2))
            #expect(bench.events.count("cleanUpFailed") > 0)
            bench.store.join()
            try await bench.sleep(.seconds(1))
            #expect(try await bench.storedModes == [.shared])
            try lease.checkValid()
        }
    }

    @Test func `a late copy of a downgrade does not undo the next upgrade`() throws {
        try Bench.run { bench in
            let lease = try await bench.locks.acquire("a")
            let token = lease.fencingToken
            let sent = Collector<Conversion>()
            bench.store.script.withLock { script in
                script.beforeConvert = { conversion in
                    sent.append(conversion)
                    if sent.values.count == 1 { throw Self.silence }
                }
            }
            try? await lease.downgrade(to: .update)
            try await lease.upgrade()
            _ = try await bench.store.convert(sent.values[0])
            #expect(try await bench.storedModes == [.exclusive])
            #expect(lease.fencingToken > token)
        }
    }

    @Test func `a writer loses a lock whose upgrade the store has lost`() throws {
        try Bench.run { bench in
            let lease = try await bench.locks.acquire("a", mode: .update)
            try await lease.upgrade()
            _ = try await bench.store.convert(Conversion(lease.grant.key, to: .update))
            #expect(await #expect(throws: LockError.self) { try await lease.renew() }?.code == .lost)
            await lease.release()
            try await bench.sleep(.seconds(1))
            #expect(try await bench.isFree("a"))
        }
    }

    @Test func `a downgrade that overtakes a renewal does not end the lease`() throws {
        try Bench.run { bench in
            let lease = try await bench.locks.acquire("a")
            bench.store.script.withLock { $0.beforeRenew = { _ in try await lease.downgrade() } }
            try await lease.renew()
            #expect(await lease.release() == .released)
        }
    }

    @Test(arguments: [3, 8])
    func `a waiting upgrade has the outage timeout of any request`(seconds: Int) throws {
        try Bench.run { bench in
            let reader = try await bench.locks.acquire("a", mode: .shared)
            let lease = try await bench.locks.acquire("a", mode: .update)
            let upgrade = bench.start { try await lease.upgrade() }
            try await bench.sleep(.milliseconds(500))
            bench.store.cutOff()
            try await bench.sleep(.seconds(seconds))
            bench.store.join()
            await reader.release()
            try await bench.sleep(.seconds(1))
            let isOutlasted = seconds < 5
            #expect(((try? await upgrade.value) != nil) == isOutlasted)
            #expect(try await bench.storedModes == [isOutlasted ? .exclusive : .update])
            #expect(try await bench.storedModes == [lease.mode])
        }
    }
}

extension Bench {
    fileprivate var storedModes: [LockMode] {
        get async throws { try await self.store.status(of: "a").holders.map(\.mode) }
    }
}
