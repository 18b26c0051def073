// SPDX-License-Identifier: Apache-2.0

import Holdfast
import HoldfastCache
import HoldfastCore
import HoldfastTestSupport
import HoldfastTesting
import Synchronization
import Testing

@Suite("FallbackTier passes the contract of tiers", .timeLimit(.minutes(15)))
struct FallbackContractTests {
    private func subject(
        _ pair: TierPair,
        _ make: @escaping @Sendable () async throws -> FallbackTier
    ) -> TierContract.Subject {
        TierContract.Subject(pass: { pair.clock.advance(by: $0) }, makeTier: make)
    }

    @Test("while the primary works", arguments: TierContract.cases)
    func healthy(_ promise: TierContract.Case) async throws {
        let pair = TierPair()
        try await promise.check(self.subject(pair) { pair.join() })
    }

    @Test("while the primary is down", arguments: TierContract.cases)
    func out(_ promise: TierContract.Case) async throws {
        let pair = TierPair()
        pair.primary.fault = .fail
        let subject = self.subject(pair) {
            let tier = pair.join(ttl: .seconds(24 * 60 * 60))
            await pair.notice(tier)
            return tier
        }
        try await promise.check(subject)
        #expect(pair.primary.counts.writes == 0)
    }

    @Test("after an outage", arguments: TierContract.cases)
    func returned(_ promise: TierContract.Case) async throws {
        let pair = TierPair()
        let subject = self.subject(pair) {
            let tier = pair.join()
            pair.primary.fault = .fail
            await pair.notice(tier)
            try await pair.end(tier)
            return tier
        }
        try await promise.check(subject)
    }
}

@Suite("Outages of a tier with a secondary", .timeLimit(.minutes(15)))
struct FallbackTests {
    private let pair = TierPair()

    @Test("after three failures the secondary is used, and no call waits for the primary")
    func takesOver() async throws {
        let tier = self.pair.join()
        self.pair.primary.fault = .fail
        for _ in 0..<2 { await #expect(throws: CacheError.self) { try await tier.text("a") } }
        #expect(try await tier.text("a") == nil)
        #expect(tier.isOut && tier.counts.outages == 1)
        _ = try await tier.put("a", "v")
        #expect(try await tier.text("a") == "v")
        #expect(self.pair.primary.counts.reads == 3 && self.pair.primary.counts.writes == 0)
    }

    @Test("entries in the secondary expire after their maximum lifetime there")
    func ttl() async throws {
        let tier = self.pair.join(ttl: .seconds(30))
        self.pair.primary.fault = .fail
        await self.pair.notice(tier)
        _ = try await tier.put("a", "v")
        self.pair.clock.advance(by: .seconds(29))
        #expect(try await tier.text("a") == "v")
        self.pair.clock.advance(by: .seconds(2))
        #expect(try await tier.text("a") == nil)
    }

    /// A change during an outage.
    enum Change: String, CaseIterable, CustomTestStringConvertible {
        case removed, tagged, prefixed, all, set

        var testDescription: String { self.rawValue }

        func make(_ tier: FallbackTier) async throws {
            switch self {
            case .removed: _ = try await tier.remove(["a/1"], in: "n", keepFor: .seconds(60))
            case .tagged: _ = try await tier.invalidate(.tag("t"), in: "n", keepFor: .seconds(3600))
            case .prefixed: _ = try await tier.invalidate(.prefix("a/"), in: "n", keepFor: .seconds(3600))
            case .all: _ = try await tier.invalidate(.all, in: "n", keepFor: .seconds(3600))
            case .set: _ = try await tier.put("a/1", "new")
            }
        }

        /// Whether an entry from before the change can still be read.
        func isResurrected(_ tier: FallbackTier, loadedUnder generation: UInt64) async throws -> Bool {
            let reading = try await tier.read(["a/1"], in: "n")
            let tag = try await tier.marks(of: ["t"], in: "n")[0]
            return reading.entries[0].payload.map { String(decoding: $0, as: UTF8.self) } == "old"
                && reading.marks.admits("a/1", since: generation) && tag <= generation
        }
    }

    @Test("entries that were changed during an outage do not come back", arguments: Change.allCases)
    func notResurrected(_ change: Change) async throws {
        let tier = self.pair.join()
        let generation = try await tier.read([], in: "n").marks.current
        _ = try await tier.put("a/1", "old")
        _ = try await tier.put("b/1", "other")
        self.pair.primary.fault = .fail
        await self.pair.notice(tier)
        try await change.make(tier)
        try await self.pair.end(tier)
        #expect(!tier.isOut)
        #expect(try await !change.isResurrected(tier, loadedUnder: generation))
        // Other entries have not changed.
        #expect(try await tier.text("b/1") == "other")
        if change == .removed || change == .set { #expect(try await tier.read([], in: "n").marks.all == 0) }
        #expect(tier.counts.replayed == 1)
    }

    @Test(
        "changes of a process that has ended are replayed by the process that returns to the primary",
        arguments: Change.allCases
    )
    func crashed(_ change: Change) async throws {
        let (tier, gone) = (self.pair.join(), self.pair.join())
        let generation = try await tier.read([], in: "n").marks.current
        _ = try await tier.put("a/1", "old")
        self.pair.primary.fault = .fail
        await self.pair.notice(tier)
        await self.pair.notice(gone)
        try await change.make(gone)
        try await self.pair.end(tier)
        #expect(!tier.isOut && gone.isOut)
        #expect(try await !change.isResurrected(tier, loadedUnder: generation))
    }

    @Test("the primary is not read before the changes are replayed", arguments: Change.allCases)
    func refusesReads(_ change: Change) async throws {
        let (primary, clock) = (PickyTier(self.pair.primary), self.pair.clock)
        let tier = FallbackTier(primary: primary, secondary: self.pair.secondary, clock: clock)
        _ = try await tier.put("a/1", "old")
        self.pair.primary.fault = .fail
        await self.pair.notice(tier)
        try await change.make(tier)
        self.pair.primary.fault = .none
        primary.refusesChanges = true
        for _ in 0..<3 {
            clock.advance(by: .seconds(61))
            let expected: String? = change == .set ? "new" : nil
            #expect(try await tier.text("a/1") == expected)
            #expect(tier.isOut)
        }
        primary.refusesChanges = false
        clock.advance(by: .seconds(61))
        _ = try await tier.text("a/1")
        #expect(!tier.isOut)
    }

    @Test("changes during the replay reach the primary too")
    func whileReturning() async throws {
        let (tier, _) = try await self.pair.returning { tier, _ in
            _ = try await tier.remove(["a/1"], in: "n", keepFor: .seconds(60))
            #expect(tier.isOut)
        }
        #expect(!tier.isOut)
        #expect(try await tier.text("a/1") == nil)
        #expect(try await self.pair.primary.read(["a/1"], in: "n").entries[0].payload == nil)
    }

    @Test("changes during the replay that do not reach the primary prevent its use")
    func missedWhileReturning() async throws {
        let (tier, primary) = try await self.pair.returning { tier, primary in
            primary.refusesChanges = true
            _ = try await tier.remove(["a/1"], in: "n", keepFor: .seconds(60))
        }
        #expect(tier.isOut)
        primary.refusesChanges = false
        self.pair.clock.advance(by: .seconds(61))
        #expect(try await tier.text("a/1") == nil)
        #expect(!tier.isOut)
    }

    @Test("entries of one outage in the secondary are not used in the next one", arguments: [false, true])
    func leftovers(_ failsAtTheEnd: Bool) async throws {
        let tier = self.pair.join(ttl: .seconds(3600))
        self.pair.primary.fault = .fail
        await self.pair.notice(tier)
        let generation = try await tier.read([], in: "n").marks.current
        _ = try await tier.put("a", "first")
        if failsAtTheEnd { self.pair.secondary.fault = .fail }
        try await self.pair.end(tier)
        #expect(!tier.isOut)
        self.pair.secondary.fault = .none
        _ = try await tier.put("a", "second")
        self.pair.primary.fault = .fail
        await self.pair.notice(tier)
        #expect(tier.isOut)
        let reading = try await tier.read(["a"], in: "n")
        #expect(reading.entries[0].payload == nil || !reading.marks.admits("a", since: generation))
    }

    @Test("without the secondary at the end of an outage, no entry of the primary is used")
    func bothFailed() async throws {
        let tier = self.pair.join()
        let generation = try await tier.read([], in: "n").marks.current
        _ = try await tier.put("a", "old")
        self.pair.primary.fault = .fail
        await self.pair.notice(tier)
        self.pair.secondary.fault = .fail
        let error = await #expect(throws: CacheError.self) { try await tier.text("a") }
        #expect(error?.code == .tierUnavailable)
        try await self.pair.end(tier)
        #expect(!tier.isOut)
        #expect(try await !tier.read([], in: "n").marks.admits("a", since: generation))
    }

    @Test("a change that cannot be recorded does not take effect, and is not lost")
    func notWrittenDown() async throws {
        let tier = self.pair.join()
        _ = try await tier.put("a", "old")
        self.pair.primary.fault = .fail
        await self.pair.notice(tier)
        self.pair.secondary.fault = .fail
        await #expect(throws: CacheError.self) { try await tier.remove(["a"], in: "n", keepFor: .seconds(60)) }
        self.pair.secondary.fault = .none
        // A repeated change is recorded again.
        let other = self.pair.join()
        _ = try await tier.remove(["a"], in: "n", keepFor: .seconds(60))
        self.pair.primary.fault = .fail
        await self.pair.notice(other)
        try await self.pair.end(other)
        #expect(try await other.text("a") == nil)
    }

    @Test("versions of the two tiers are never mistaken for each other")
    func straddling() async throws {
        let tier = self.pair.join()
        guard case .written(let before)? = try await tier.put("a", "1") else { throw Failure() }
        self.pair.primary.fault = .fail
        await self.pair.notice(tier)
        guard case .written(let during)? = try await tier.put("a", "2") else { throw Failure() }
        // Both tiers have given the same number.
        #expect(before == 2 && during >> 1 >= 1 && during % 2 == 1)
        for version in [before, (during >> 1) << 1] {
            #expect(try await tier.put("a", "3", if: .version(version)) == .refused(version: during))
        }
        try await self.pair.end(tier)
        guard case .written(let after)? = try await tier.put("a", "4") else { throw Failure() }
        #expect(try await tier.put("a", "5", if: .version(after | 1)) == .refused(version: after))
        #expect(try await tier.put("a", "6", if: .version(after)) != .refused(version: after))
    }

    @Test("a value that was loaded under generations of the secondary is invalidated by those of the primary")
    func generations() async throws {
        for number in 0..<50 {
            _ = try await self.pair.secondary.invalidate(.tag("\(number)"), in: "n", keepFor: .seconds(3600))
        }
        let tier = self.pair.join()
        self.pair.primary.fault = .fail
        await self.pair.notice(tier)
        var envelope = Envelope(codec: 1)
        envelope.generation = try await tier.read([], in: "n").marks.current
        #expect(envelope.generation > 100)
        let write = TierWrite(
            key: "a",
            payload: envelope.encoded(for: "a", in: "n"),
            timeToLive: .seconds(60),
            condition: .version(0),
            token: 1
        )
        try await self.pair.end(tier)
        #expect(try await tier.write([write], in: "n") == [.refused(version: 0)])
        self.pair.primary.fault = .fail
        await self.pair.notice(tier)
        guard case .written = try await tier.write([write], in: "n")[0] else {
            Issue.record("a write with its own generations is refused")
            return
        }
    }

    @Test("a value that was loaded before any invalidation is not written to the other tier after its removal")
    func nothingInvalidated() async throws {
        let tier = self.pair.join()
        var envelope = Envelope(codec: 1)
        envelope.generation = try await tier.read(["a"], in: "n").marks.current
        _ = try await tier.remove(["a"], in: "n", keepFor: .seconds(60))
        let write = TierWrite(
            key: "a",
            payload: envelope.encoded(for: "a", in: "n"),
            timeToLive: .seconds(60),
            condition: .version(0),
            token: 1
        )
        self.pair.primary.fault = .fail
        await self.pair.notice(tier)
        #expect(try await tier.write([write], in: "n") == [.refused(version: 0)])
        #expect(tier.counts.refusedWrites == 1)
        // The same in the other direction.
        envelope.generation = try await tier.read(["a"], in: "n").marks.current
        let bytes = envelope.encoded(for: "b", in: "n")
        let other = TierWrite(key: "b", payload: bytes, timeToLive: .seconds(60), condition: .version(0), token: 1)
        guard case .written = try await tier.write([other], in: "n")[0] else {
            Issue.record("a write with its own generation is refused")
            return
        }
        try await self.pair.end(tier)
        #expect(try await tier.write([other], in: "n") == [.refused(version: 0)])
    }

    @Test("too many changes count as a change of everything, and earlier ones are not lost")
    func bound() async throws {
        let tier = self.pair.join()
        let generation = try await tier.read([], in: "n").marks.current
        _ = try await tier.put("k1", "old")
        _ = try await tier.put("untouched", "old")
        self.pair.primary.fault = .fail
        await self.pair.notice(tier)
        for keys in (0...CacheLimits.maximumPendingScopes).map({ "k\($0)" }).batches {
            _ = try await tier.remove(keys, in: "n", keepFor: .seconds(60))
        }
        try await self.pair.end(tier)
        #expect(tier.counts.replayed == 1)
        let generations = try await tier.read([], in: "n").marks
        #expect(!generations.admits("k1", since: generation) && !generations.admits("untouched", since: generation))
    }

    @Test("keys with any bytes and of any length are replayed after an outage")
    func oddKeys() async throws {
        let tier = self.pair.join()
        let odd = ["", "\n", "3:abc", "ä", "a\u{308}", "日本"]
        for key in odd { _ = try await tier.put(key, "old") }
        self.pair.primary.fault = .fail
        await self.pair.notice(tier)
        let gone = self.pair.join()
        await self.pair.notice(gone)
        _ = try await gone.remove(odd, in: "n", keepFor: .seconds(60))
        try await self.pair.end(tier)
        for key in odd { #expect(try await tier.text(key) == nil, "\(key)") }
        // A name that is too long to record counts as a change of everything.
        let long = String(repeating: "k", count: CacheLimits.maximumKey)
        self.pair.primary.fault = .fail
        await self.pair.notice(tier)
        await self.pair.notice(gone)
        _ = try await gone.remove([long], in: "n", keepFor: .seconds(60))
        try await self.pair.end(tier)
        #expect(try await tier.read([], in: "n").marks.all > 0)
    }
}

@Suite("Shared caches on a tier with a secondary", .timeLimit(.minutes(15)))
struct FallbackCacheTests {
    private final class Log: CacheObserver {
        private let events = Mutex<[String]>([])
        var all: [String] { self.events.withLock { $0 } }
        func observe(_ event: CacheEvent) {
            switch event {
            case .tierFellBack(let tier, _): self.events.withLock { $0.append("out \(tier)") }
            case .tierReturned(let tier): self.events.withLock { $0.append("back \(tier)") }
            default: break
            }
        }
    }

    @Test("values stay shared during an outage, and removed entries do not come back after it")
    func wholeOutage() throws { try simulate { try await self.wholeOutage(on: $0) } }

    private func wholeOutage(on clock: ManualClock) async throws {
        let (pair, log) = (TierPair(clock: clock), Log())
        let bus = MemoryCacheBus(clock: pair.clock)
        // The versions of the secondary are much higher than those of the primary.
        for number in 0..<200 {
            _ = try await pair.secondary.invalidate(.tag("\(number)"), in: "pages", keepFor: .seconds(36000))
        }
        func process() throws -> (CacheService, SharedCache<String, String>) {
            // A revalidation would take the entry out of `cached` too.
            var configuration = CacheServiceConfiguration()
            configuration.revalidationInterval = nil
            let service = try CacheService(
                configuration: configuration,
                tier: pair.join(),
                bus: bus,
                observer: log,
                clock: clock
            )
            let options = CacheOptions().with { $0.timeToLive = .seconds(36000) }
            return (
                service,
                try service.sharedCache("pages", of: String.self, keyedBy: String.self) { $0.options = options }
            )
        }
        let ((one, a), (two, b)) = (try process(), try process())
        func load(_ cache: SharedCache<String, String>, _ key: String, _ value: String) async throws -> String {
            try await cache.value(for: key) { value }
        }
        try await withCacheService(one) { _ in
            try await withCacheService(two) { _ in
                try await clock.wait { one.isListening && two.isListening }
                for key in ["kept", "removed", "set"] { #expect(try await load(a, key, "1") == "1") }
                pair.primary.fault = .fail
                for cache in [a, b] { for number in 0..<5 { _ = try? await cache.get("x\(number)") } }
                #expect(one.report().hasFallenBack == true && two.report().hasFallenBack == true)
                // The secondary shares the value.
                #expect(try await load(a, "new", "2") == "2")
                #expect(try await load(b, "new", "3") == "2")
                try await b.remove("removed")
                try await b.set("4", for: "set")
                try await clock.settle()
                #expect(a.cached("removed") == nil && a.cached("set") == nil)
                pair.primary.fault = .none
                // From here on no time passes, so the tier's watch does not mark memory for revalidation.
                try await clock.wait { one.report().hasFallenBack == false && two.report().hasFallenBack == false }
                for cache in [a, b] { _ = try await cache.get("y") }
                #expect(one.report().hasFallenBack == false && two.report().hasFallenBack == false)
                #expect(try await a.get("kept") == "1")
                #expect(try await a.get("removed") == nil)
                #expect(try await a.get("set") == nil)
                // An entry in memory with a high version of the secondary is affected by changes in the primary.
                #expect(a.cached("new") == "2")
                try await b.set("5", for: "new")
                try await clock.settle()
                #expect(a.cached("new") == nil)
                #expect(try await a.get("new") == "5")
                #expect(log.all.sorted() == ["back one+two", "back one+two", "out one+two", "out one+two"])
            }
        }
    }
}
