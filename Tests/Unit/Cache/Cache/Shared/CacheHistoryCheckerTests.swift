// SPDX-License-Identifier: Apache-2.0

import HoldfastTesting
import Testing

@Suite("The checker of cache histories")
struct CacheHistoryCheckerTests {
    private func event(_ kind: CacheHistoryEvent.Kind, of process: Int, at time: ClosedRange<Double>)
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

    @Test("silence about an outage, a part that stays down and the end of a service are violations")
    func told() {
        let outage = self.event(.fault(.busDown), of: 1, at: 1...10)
        #expect(self.rules(.returned, outage, self.event(.health(failing: []), of: 1, at: 5...5)) == [.told])
        #expect(self.rules(.returned, self.event(.health(failing: ["bus"]), of: 1, at: 30...30)) == [.told])
        #expect(self.rules(.returned, self.event(.ended(error: "MISCONF"), of: 1, at: 5...5)) == [.told])
    }
}
