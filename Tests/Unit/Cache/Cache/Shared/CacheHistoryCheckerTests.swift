// SPDX-License-Identifier: Apache-2.0

import CacheTestSupport
import HoldfastCache
import HoldfastTestSupport
import HoldfastTesting
import Testing

@Suite("The checker of cache histories")
struct CacheHistoryCheckerTests {
    private func event(_ kind: CacheHistoryEvent.Kind, of process: Int?, at time: ClosedRange<Double>)
        -> CacheHistoryEvent
    {
        CacheHistoryEvent(kind, process: process, time: .seconds(time.lowerBound) ... .seconds(time.upperBound))
    }

    /// The broken rules after process 0 has stored version 2 of a key at 1 s, and told the cache.
    private func rules(
        _ outcome: CacheHistoryEvent.Outcome = .returned,
        isStored: Bool = true,
        _ events: CacheHistoryEvent...
    ) -> [CacheHistoryChecker.Rule] {
        var history = [self.event(.changed(key: "k", version: 2, outcome), of: 0, at: 1...1)] + events
        if isStored { history.append(self.event(.stored(key: "k", version: 2), of: 0, at: 1...1)) }
        return CacheHistoryChecker().check(history).map(\.rule)
    }

    private func oldRead(by process: Int, at time: Double) -> CacheHistoryEvent {
        self.event(.read(key: "k", version: 1), of: process, at: time...time)
    }

    @Test("an old value counts at once in the process of the change, and in others after the delay")
    func delay() {
        #expect(self.rules(.returned, self.oldRead(by: 0, at: 1.1)) == [.fresh])
        #expect(self.rules(.returned, self.oldRead(by: 1, at: 2.9)) == [])
        #expect(self.rules(.returned, self.oldRead(by: 1, at: 3.1)) == [.fresh])
        #expect(self.rules(.returned, self.event(.read(key: "k", version: nil), of: 1, at: 4...4)) == [.fresh])
    }

    @Test(
        "a fault excuses an old value only for its time",
        arguments: [
            (CacheHistoryEvent.Fault.tierDown, 1, 11.0), (.busDown, 0, 11), (.killed, 0, 62), (.messagesLost, 1, 62),
        ]
    )
    func excuses(_ fault: CacheHistoryEvent.Fault, of process: Int, until time: Double) {
        let fault = self.event(.fault(fault), of: process, at: 1...10)
        #expect(self.rules(.returned, fault, self.oldRead(by: 1, at: time)) == [])
        #expect(self.rules(.returned, fault, self.oldRead(by: 1, at: time + 2)) == [.fresh])
    }

    @Test("an accepted change is stored or reported, and a refused one is not")
    func kept() {
        #expect(self.rules(.queued, isStored: false) == [.kept])
        #expect(
            self.rules(.queued, isStored: false, self.event(.deadLetter(key: "k", version: 2), of: 0, at: 2...2)) == []
        )
        #expect(self.rules(.refused) == [.kept])
    }

    /// The events of a call that changes the key; without an outcome, its process is killed.
    private func call(
        _ method: CacheHistoryEvent.Method?,
        to version: UInt64,
        at time: ClosedRange<Double>,
        _ outcome: CacheHistoryEvent.Outcome? = .returned
    ) -> [CacheHistoryEvent] {
        var kinds = [CacheHistoryEvent.Kind.changing(key: "k", version: version, isRemoval: false)]
        if let outcome { kinds.append(.changed(key: "k", version: version, outcome)) }
        return kinds.map { kind in
            var event = self.event(kind, of: 0, at: time)
            event.method = method
            return event
        }
    }

    /// What is wrong with some calls if a value of shop 1 is read at the level `confirmed` after them.
    private func causes(
        _ calls: [CacheHistoryEvent]...,
        reading version: UInt64,
        losing loss: ClosedRange<Double>? = nil
    )
        -> [CacheHistoryChecker.Cause]
    {
        var read = self.event(.read(key: "k", version: version), of: 1, at: 20...20)
        (read.tags, read.consistency) = (["shop/1"], .confirmed)
        var checker = CacheHistoryChecker()
        if let loss { checker.losses = [.seconds(loss.lowerBound) ... .seconds(loss.upperBound)] }
        let source = self.event(.stored(key: "k", version: 9), of: nil, at: 30...30)
        return checker.check(calls.joined() + [read, source]).map(\.cause)
    }

    @Test("a set may undo a change that overlaps it, and none that begins after its end")
    func severalWriters() {
        let removal = self.call(nil, to: 2, at: 3...4)
        #expect(self.causes(self.call(.set, to: 1, at: 1...3.5), removal, reading: 1) == [])
        #expect(self.causes(self.call(.set, to: 1, at: 1...1, nil), removal, reading: 1) == [])
        #expect(self.causes(self.call(.set, to: 1, at: 1...2), removal, reading: 1) == [.finishedChange])
        #expect(self.causes(self.call(.set, to: 1, at: 1...2, .failed), removal, reading: 1) == [.lateWrite])
        #expect(self.causes(self.call(nil, to: 1, at: 1...3.5), removal, reading: 1) == [.finishedChange])
    }

    @Test("an invalidation concerns only the values with its tag")
    func tags() {
        #expect(self.causes(self.call(.invalidation(tag: "shop/2"), to: 2, at: 3...4), reading: 1) == [])
        #expect(self.causes(self.call(.invalidation(tag: "shop/1"), to: 2, at: 3...4), reading: 1) == [.finishedChange])
    }

    @Test("one update replaces a value, and an attempt that was repeated has no effect")
    func updates() {
        let (winner, loser) = (
            self.call(.update(of: 1), to: 2, at: 1...2), self.call(.update(of: 1), to: 2, at: 1...2, .refused)
        )
        #expect(self.causes(winner, loser, self.call(.update(of: 2), to: 3, at: 2...3), reading: 3) == [])
        #expect(self.causes(winner, self.call(.update(of: 1), to: 2, at: 1...2, .failed), reading: 2) == [])
        #expect(self.causes(winner, winner, reading: 2) == [.lostUpdate])
        #expect(self.causes(loser, self.call(.update(of: 2), to: 3, at: 2...3), reading: 3) == [.refusedChange])
    }

    @Test("a failover excuses only the changes that it has lost")
    func losses() {
        let (removal, update) = (self.call(nil, to: 2, at: 3...4), self.call(.update(of: 1), to: 2, at: 3...4))
        #expect(self.causes(removal, reading: 1, losing: 3.5...5) == [])
        #expect(self.causes(removal, reading: 1, losing: 4.5...5) == [.finishedChange])
        #expect(self.causes(removal, reading: 1, losing: 1...2) == [.finishedChange])
        let again = self.call(.update(of: 1), to: 2, at: 6...7)
        #expect(self.causes(update, again, reading: 2, losing: 3.5...5) == [])
        #expect(self.causes(update, again, reading: 2, losing: 4.5...5) == [.lostUpdate])
    }

    @Test("silence about an outage, a part that stays down and the end of a service are violations")
    func told() {
        let outage = self.event(.fault(.busDown), of: 1, at: 1...10)
        #expect(self.rules(.returned, outage, self.event(.health(failing: []), of: 1, at: 5...5)) == [.told])
        #expect(self.rules(.returned, self.event(.health(failing: ["bus"]), of: 1, at: 30...30)) == [.told])
        #expect(self.rules(.returned, self.event(.ended(error: "MISCONF"), of: 1, at: 5...5)) == [.told])
    }
}
