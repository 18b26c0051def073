// SPDX-License-Identifier: Apache-2.0

import Holdfast
import HoldfastCore
import HoldfastTestSupport
import HoldfastTesting
import Testing
import ZooKeeperTestSupport

@testable import HoldfastZooKeeper

/// What operators are told, whoever holds.
@Suite("What operators see in ZooKeeper", .timeLimit(.minutes(15)))
struct OperatorTests {
    @Test("A lock is held since it was granted, and not since it was asked for")
    func since() async throws {
        let root = try await SharedRoot()
        let (first, second, observer) = (try root.store(), try root.store(), try root.store())
        let signals = Signals(of: second)
        try await Fixture.running([first, second, observer]) {
            let (held, next) = (Fixture.request("x", mode: .update), Fixture.request("x"))
            try #require(try await first.acquire(held).token != nil)
            try #require(try await second.acquire(next).queued != nil)
            try await Task.sleep(for: .seconds(2))
            // Another node takes the place of the first one.
            _ = try await first.convert(Conversion(held.key, to: .shared))
            let changed = try #require(try await observer.status(of: "x").holders.first?.heldFor)
            #expect(changed > .seconds(1.8))
            let released = ContinuousClock.now
            #expect(try await first.release(held.key) == .released)
            #expect(await signals.granted(next))
            try #require(try await second.acquire(next).token != nil)
            // As every holder does, sooner or later.
            let renewals = [Renewal(key: next.key, lease: .seconds(30))]
            #expect(try await second.renew(renewals) == [.renewed(revokeRequested: false)])
            // It was granted after the release, and waited for two seconds before that.
            try await eventually("the wait counts too") {
                guard let heldFor = try await observer.status(of: "x").holders.first?.heldFor else { return false }
                return heldFor < released.duration(to: .now) + .seconds(1.5)
            }
            // Nobody takes what was written for a wish.
            #expect(try await second.renew(renewals) == [.renewed(revokeRequested: false)])
            #expect(try await second.release(next.key) == .released)
        }
    }

    @Test("Names with marks that combine with a slash are locked, and listed")
    func combining() async throws {
        let root = try await SharedRoot()
        try await root.withService { locks in
            for name in ["q/\u{301}b", "\u{301}x", "a/\u{301}/\u{302}"] as [Resource] {
                try await locks.withLock(name) { _ in
                    var seen: [Resource] = []
                    for try await status in locks.survey("*") { seen.append(status.resource) }
                    #expect(seen == [name])
                }
            }
        }
    }

    @Test(
        "What a layout cannot carry is refused before anything is made",
        arguments: ["curator-rw", "kazoo"],
        [LockMode.update, .permit(of: 2)]
    )
    func unsupported(_ layout: String, _ mode: LockMode) async throws {
        let root = try await SharedRoot()
        let observer = try root.store()
        try await root.withService("&layout=\(layout)") { locks in
            for isPatient in [true, false] {
                let error = await #expect(throws: LockError.self) {
                    if isPatient {
                        _ = try await locks.acquire("x", mode: mode)
                    } else {
                        _ = try await locks.tryAcquire("x", mode: mode)
                    }
                }
                #expect(error?.code == .unsupported)
                #expect(error?.message.contains("zookeeper") == true)
            }
            let found = await (try observer.connect()).reply(to: .read(path: "\(root.path)/x"))
            #expect(found.code == .noNode)
        }
    }

    @Test("A waiter that finds a lock of another layout is told")
    func otherLayout() async throws {
        let root = try await SharedRoot()
        let (holder, waiter) = (try root.store(), try root.store())
        let signals = Signals(of: waiter)
        try await Fixture.running([holder, waiter]) {
            let (held, next) = (Fixture.request("s"), Fixture.request("s"))
            try #require(try await holder.acquire(held).token != nil)
            try #require(try await waiter.acquire(next).queued != nil)
            let strange = "\(root.path)/s/0123456789abcdef0123456789abcdef__lock__"
            let made = await (try holder.connect()).reply(
                to: .create(path: strange, data: [], kind: .ephemeralSequential)
            )
            #expect(made.code == .ok)
            _ = try await holder.release(held.key)
            #expect(await signals.first(within: .seconds(60)) { $0 == .check(next.id, after: .zero) } != nil)
            let error = await #expect(throws: LockError.self) { _ = try await waiter.acquire(next) }
            #expect(error?.code == .storeRefused)
        }
    }
}
