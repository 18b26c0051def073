// SPDX-License-Identifier: Apache-2.0

import HoldfastCache
import HoldfastCore
import HoldfastTesting
import Testing

@Suite struct TierLockStoreTests {
    private let clock = ManualClock()
    private let tier: MemoryCacheTier
    private var store: TierLockStore { TierLockStore(self.tier) }

    init() { self.tier = MemoryCacheTier(clock: self.clock) }

    private func request(_ number: UInt64) -> LockRequest {
        let owner = OwnerID(
            process: ProcessIdentity(instance: number, host: "h", pid: 1, started: 0, program: "p"),
            serial: 1
        )
        return LockRequest(
            id: RequestID(high: number, low: number),
            resource: "r",
            owner: owner,
            lease: .seconds(5),
            contention: .fail
        )
    }

    private func token(_ number: UInt64) async throws -> FencingToken? {
        if case .granted(let token) = try await self.store.acquire(self.request(number)) { token } else { nil }
    }

    @Test func `a lock is kept with its token while it is renewed, and passes on when it is not`() async throws {
        let first = try #require(try await self.token(1))
        let renewal = Renewal(key: self.request(1).key, lease: .seconds(5))
        for _ in 0..<3 {
            self.clock.advance(by: .seconds(4))
            #expect(try await self.token(2) == nil)
            #expect(await self.store.renew([renewal]) == [.renewed(revokeRequested: false)])
        }
        #expect(try await self.token(1) == first)
        self.clock.advance(by: .seconds(5))
        #expect(try #require(try await self.token(2)) > first)
        #expect(await self.store.renew([renewal]) == [.lost(.expired)])
        #expect(try await self.store.release(renewal.key) == .alreadyLost)
        #expect(try await self.store.status(of: "r").holders.map(\.owner) == [self.request(2).owner])
        #expect(try await self.store.release(self.request(2).key) == .released)
        #expect(try await self.token(3) != nil)
    }

    @Test func `an outage of the tier is one of the locks, and loses none`() async throws {
        _ = try await self.token(1)
        self.tier.fault = .fail
        #expect(await self.store.renew([Renewal(key: self.request(1).key, lease: .seconds(5))]) == [.unknown])
        let error = await #expect(throws: LockError.self) { try await self.token(2) }
        #expect(error?.code == .storeUnavailable)
    }
}
