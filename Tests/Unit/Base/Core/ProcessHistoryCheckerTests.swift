// SPDX-License-Identifier: Apache-2.0

import HoldfastCore
import HoldfastTestSupport
import HoldfastTesting
import Testing

/// Each history has one event a second, from second 0.
@Suite struct ProcessHistoryCheckerTests {
    private typealias Step = (process: String, kind: ProcessEvent.Kind)

    private let start = ContinuousClock.now

    private func at(_ second: Double) -> ContinuousClock.Instant { self.start + .seconds(second) }

    private func events(_ steps: [Step]) -> [ProcessEvent] {
        steps.enumerated().map { ProcessEvent($1.kind, process: $1.process, time: self.at(Double($0))) }
    }

    private func rules(_ parts: [Step]...) -> [String] {
        let events = self.events(Array(parts.joined()))
        return ProcessHistoryChecker(locks: HistoryChecker(announcementSlack: .seconds(1))).check(events).map(\.rule)
    }

    private func steps(_ process: String, _ kinds: ProcessEvent.Kind...) -> [Step] { kinds.map { (process, $0) } }

    private func lock(_ process: String, _ kinds: HistoryEvent.Kind...) -> [Step] {
        kinds.map { (process, .lock("x", attempt: 1, $0)) }
    }

    private func grant(_ process: String, _ token: UInt64, until end: Double = 100) -> [Step] {
        self.lock(
            process,
            .requested(.exclusive),
            .granted(.exclusive, FencingToken(rawValue: token), validUntil: self.at(end))
        )
    }

    private func loss(since second: Double, grants: Bool = true) -> [Step] {
        self.steps("driver", .lostData(since: self.at(second), includingGrants: grants))
    }

    private func threwLost(_ process: String) -> [Step] { self.steps(process, .threwLost(attempt: 1)) }

    /// Takes the seconds 0 to 2.
    private var completion: [Step] {
        self.steps("a", .started(job: "j"), .finished(job: "j"), .completed(job: "j", at: self.at(1)))
    }

    @Test("A kill ends the holds and the requests of its process, and of no other")
    func kill() {
        let waiter = self.lock("c", .requested(.exclusive))
        #expect(self.rules(self.grant("a", 1), self.steps("a", .killed), self.grant("b", 2)) == [])
        #expect(self.rules(self.grant("a", 1), self.steps("c", .killed), self.grant("b", 2)) == ["EXCL"])
        #expect(self.rules(self.grant("a", 1), self.grant("b", 2), self.steps("a", .killed)) == ["EXCL"])
        #expect(self.rules(waiter, self.steps("c", .killed)) == [])
        #expect(self.rules(waiter, self.steps("a", .killed)) == ["LIVE"])
    }

    @Test("A transaction keeps a grant only before the next one, or after a loss of that")
    func keptGrants() {
        let first = self.grant("a", 1) + self.lock("a", .releasing, .released(.released))
        let kept = self.steps("a", .kept("x", FencingToken(rawValue: 1)))
        #expect(self.rules(first, kept, self.grant("b", 2)) == [])
        #expect(self.rules(first, self.grant("b", 2), kept) == ["FENCE"])
        #expect(self.rules(first, self.grant("b", 2), self.loss(since: 5), kept) == [])
    }

    @Test("Two holders are allowed only if one of the callers got `lost` or was killed in its call")
    func reportedLosses() {
        let both = self.grant("a", 1) + self.loss(since: 2) + self.grant("b", 2)
        let release = self.lock("a", .releasing, .released(.alreadyLost))
        #expect(self.rules(both, release) == ["EXCL"])
        #expect(self.rules(both, self.lock("a", .releasing, .released(.released))) == ["HONEST", "EXCL"])
        #expect(self.rules(both, release, self.threwLost("a")) == [])
        #expect(self.rules(both, release, self.threwLost("b")) == [])
        #expect(self.rules(both, release, self.threwLost("c")) == ["EXCL"])
        #expect(self.rules(both, self.steps("a", .killed)) == [])
        #expect(self.rules(both, release, self.steps("a", .killed)) == ["EXCL"])
        #expect(self.rules(both, self.grant("c", 3), self.loss(since: 5), self.threwLost("a")) == ["EXCL"])
    }

    @Test("Two holders are allowed only around a loss of grants, and tokens increase even then")
    func lostGrants() {
        let (first, second, told) = (self.grant("a", 1), self.grant("b", 2), self.threwLost("a"))
        #expect(self.rules(first, second, told) == ["EXCL"])
        #expect(self.rules(first, second, self.loss(since: 2), told) == [])
        #expect(self.rules(first, self.loss(since: 2, grants: false), second, told) == ["EXCL"])
        #expect(self.rules(self.loss(since: 0), first, second, told) == ["EXCL"])
        #expect(self.rules(first, second, self.loss(since: 4), told) == ["EXCL"])
        #expect(self.rules(self.grant("a", 2), self.loss(since: 2), self.grant("b", 1), told) == ["FENCE"])
    }

    @Test("The longest overlap includes those that are allowed")
    func longestOverlap() {
        let checker = ProcessHistoryChecker(locks: HistoryChecker())
        let steps = self.grant("a", 1) + self.grant("b", 2) + self.loss(since: 2) + self.lock("a", .releasing)
        #expect(checker.longestOverlap(in: self.events(steps + self.threwLost("a"))) == .seconds(2))
        #expect(checker.longestOverlap(in: self.events(self.grant("a", 1))) == nil)
    }

    @Test("A pause excuses a late notification if it begins within the slack; a loss of data does not")
    func lateNotification() {
        let (pause, end) = (self.steps("a", .paused, .resumed), self.lock("a", .releasing))
        #expect(self.rules(self.grant("a", 1, until: 1.5), pause, end) == [])
        #expect(self.rules(self.grant("a", 1, until: 1.5), self.loss(since: 0), pause, end) == ["HONEST"])
    }

    @Test("A counter that gets the same value twice has lost an update")
    func counter() {
        #expect(self.rules(self.steps("a", .counted(1), .counted(3))) == [])
        #expect(self.rules(self.steps("a", .counted(1)), self.steps("b", .counted(1))) == ["COUNT"])
    }

    @Test("A job runs again only if it was not completed, or its record may be lost")
    func repeats() {
        let again = self.steps("b", .started(job: "j"))
        #expect(self.rules(self.completion, again) == ["ONCE"])
        #expect(self.rules(self.completion, self.steps("b", .started(job: "k"))) == [])
        #expect(self.rules(self.completion.dropLast(), again) == [])
        #expect(self.rules(self.completion.dropLast(), again, self.completion.suffix(1)) == ["ONCE"])
        #expect(self.rules(self.completion, self.steps("a", .killed), again) == ["ONCE"])
        #expect(self.rules(self.completion, self.loss(since: 3, grants: false), again) == [])
        #expect(self.rules(self.completion, again, self.loss(since: 4)) == ["ONCE"])
    }

    @Test("A time of a schedule has a finished run or a reason, and a run that began is restarted")
    func reasons() {
        let (time, begun) = (self.steps("driver", .scheduled(job: "j")), self.steps("a", .started(job: "j")))
        #expect(self.rules(self.completion, time) == [])
        #expect(self.rules(time) == ["JOB"])
        #expect(self.rules(self.steps("b", .missed(job: "j")), time) == [])
        #expect(self.rules(begun, self.steps("b", .missed(job: "j")), time) == ["JOB"])
        #expect(self.rules(begun, self.steps("b", .givenUp(job: "j")), time) == [])
    }

    @Test("A job that is due, or counts as completed, has run")
    func skips() {
        #expect(self.rules(self.completion, self.steps("b", .skipped(job: "j"), .due(job: "j"))) == [])
        #expect(self.rules(self.steps("a", .started(job: "j"), .due(job: "j"))) == ["ONCE"])
        #expect(self.rules(self.steps("a", .started(job: "j"), .skipped(job: "j"), .finished(job: "j"))) == ["ONCE"])
    }

    @Test("The failure of a process is a violation")
    func failure() { #expect(self.rules(self.steps("a", .failed("no"))) == ["ERROR"]) }
}
