// SPDX-License-Identifier: Apache-2.0

import Foundation
import HoldfastAlerts
import HoldfastCache
import HoldfastCore
import HoldfastSystem
import HoldfastTestSupport
import HoldfastTesting
import HoldfastViews
import Testing

@testable import Holdfast

extension Observations {
    static var well: Observations {
        var seen = Observations()
        (seen.store, seen.locks, seen.jobs, seen.caches) = (
            .seen(()), .seen(LockOverview([])), .seen([]), .seen(TierStatus())
        )
        return seen
    }

    /// Adds a process with one cache; the texts are members of its report.
    fileprivate mutating func process(
        _ members: String = "",
        failing: String = "",
        cache: String = "",
        figures: String = "",
        earlier: String = #"{"reads":1000,"misses":10,"loads":10,"load_ms":1000}"#
    ) throws {
        let text = """
            {\(members) "id":"a","name":"shop","listening":true,"failing":[\(failing)],"omitted":0,"caches":[
            {\(cache) "name":"products","shared":true,"sampled":0,"hot":[],"letters":[],"figures":{\(figures)}}]}
            """
        var report = try JSONDecoder().decode(ProcessReport.self, from: Data(text.utf8))
        let past = try JSONDecoder().decode(CacheFigures.self, from: Data(earlier.utf8))
        report.earlier = ProcessReport.Past(figures: ["products": past], age: .seconds(300))
        report.lately = report.earlier
        self.caches = .seen(TierStatus(processes: [report]))
    }

    fileprivate mutating func tier(_ change: (inout TierStatus) -> Void) {
        var status = TierStatus()
        change(&status)
        self.caches = .seen(status)
    }

    fileprivate mutating func lock(held: Int, waited: Int) {
        let holder = Holder(
            reference: "h",
            owner: nil,
            mode: .exclusive,
            fencingToken: nil,
            heldFor: .seconds(held),
            remaining: nil
        )
        let waiter = Waiter(reference: "w", owner: nil, mode: .exclusive, waitingFor: .seconds(waited), holding: [])
        self.locks = .seen(LockOverview([ResourceStatus(resource: "stock", holders: [holder], waiters: [waiter])]))
    }

    /// Adds a job that was due at the time 0; without an outcome it runs.
    fileprivate mutating func job(_ outcome: JobEvent.Outcome?, for time: Int64 = 0, now: Double) {
        let record = JobRecord(run: JobRecord.Run(time: time, outcome: outcome), due: 0)
        self.jobs = .seen([JobStatus(name: "nightly", record: record, isRunning: outcome == nil, now: now)])
    }
}

@Suite("The verdict on health")
struct HealthVerdictTests {
    /// What a report says beside the number of calls that have just failed.
    private static let failures = #""failures":{"age":0,"duration":0,"sinceSuccess":0,"isTransient":false}"#

    private typealias Change = @Sendable (inout Observations) throws -> Void

    /// What is observed while the condition of each alert holds.
    private static let causes: [String: Change] = [
        "StoreDown": { $0.store = .failed("no answer") },
        "SurveyStale": { $0.locks = .seen(LockOverview([]), Coverage(.complete, age: .seconds(121))) },
        "HolderBlocks": { $0.lock(held: 901, waited: 1) },
        "LockWaitLong": { $0.lock(held: 1, waited: 601) },
        "LockWaitSlow": { $0.lock(held: 11, waited: 11) },
        "LockLost": { try $0.process(#""incidents":{"lost":"stock"},"#) },
        "WorkOutlivedLease": { try $0.process(#""incidents":{"outlived":"stock"},"#) },
        "RenewalsUnanswered": { try $0.process(#""incidents":{"renewalUnanswered":"stock"},"#) },
        "Deadlocks": { try $0.process(#""incidents":{"deadlock":"stock"},"#) },
        "LockRequestsFail": { try $0.process(#""incidents":{"requestFailed":"stock"},"#) },
        "JobFailed": { $0.job(.timedOut, now: 5) },
        "JobNotRun": { $0.job(nil, now: 3601) },
        "CacheLoadErrors": { try $0.process(cache: #""recent":{"succeeded":8,"failed":1,\#(Self.failures)},"#) },
        "CacheLoadsSlow": { try $0.process(figures: #""loads":20,"load_ms":12000"#) },
        "CacheHitRateFell": { try $0.process(figures: #""reads":2000,"misses":300"#) },
        "CacheMemoryFull": { try $0.process(figures: #""reads":2000,"evictions":501"#) },
        "CacheMemoryLarge": { try $0.process(cache: #""unbounded":true,"#, figures: #""bytes":1100000000"#) },
        "CacheTierFull": { $0.tier { $0.servers = [5, 91].map { TierMemory(used: $0, maximum: 100) } } },
        "CacheBusSilent": { try $0.process(failing: #""bus""#) },
        "CacheStoreUnavailable": { $0.caches = .failed("no answer") },
        "CachePartFailing": { try $0.process(failing: #""journal""#) },
        "DeadLetters": { try $0.process(figures: #""dead_letters":1"#) },
    ]

    private static func verdict(_ change: Change) throws -> HealthVerdict {
        var seen = Observations.well
        try change(&seen)
        return HealthVerdict(seen)
    }

    @Test(arguments: (AlertRule.locks + AlertRule.caches).map(\.name))
    func `each shipped alert has its counterpart, without firing`(_ name: String) throws {
        let cause = try #require(Self.causes[String(name.trimmingPrefix("Holdfast"))])
        let problems = try Self.verdict(cause).problems
        #expect(
            problems.map { $0.kind.alerts.contains { $0.name == name } && !$0.nextStep.isEmpty } == [true],
            "\(problems)"
        )
    }

    @Test func `what was not seen completely and lately is unknown`() throws {
        let changes: [Change] = [
            { $0.store = .pending }, { $0.awaitsInstallation = true }, { $0.store = .refused("no right") },
            { $0.locks = .failed("no list") },
            { $0.locks = .seen(LockOverview([]), Coverage(.partial)) }, { $0.jobs = .refused("no right") },
            { $0.caches = .seen(TierStatus(), Coverage(.complete, age: .seconds(13))) },
            { $0.tier { $0.isCollecting = true } }, { $0.tier { $0.refusals = ["no right"] } },
        ]
        #expect(try changes.map { try Self.verdict($0).status } == changes.map { _ in .unknown })
    }

    @Test func `a verdict without processes says what it cannot see`() throws {
        let verdict = try Self.verdict { $0.caches = nil }
        #expect(verdict.status == .well && verdict.textIfWell.contains("not seen"))
        #expect(try Self.verdict { _ in }.textIfWell.contains("No process reports"))
        #expect(try Self.verdict { try $0.process() }.textIfWell.contains("1 process reports"))
    }

    @Test func `an error of any type is shown`() throws {
        let verdict = try Self.verdict { $0.jobs = Observed(PermanentWriteFailure("odd")) }
        #expect(verdict.problems.map(\.kind) == [.unchecked])
    }

    @Test func `ordinary waits, runs and rare errors are well`() throws {
        let changes: [Change] = [
            { $0.tier { $0.servers = [TierMemory(used: 100, maximum: 100, evicts: true)] } },
            { _ in }, { $0.lock(held: 60, waited: 2) }, { $0.lock(held: 3, waited: 90) }, { $0.job(nil, now: 600) },
            {
                try $0.process(
                    cache: #""recent":{"succeeded":99,"failed":1,\#(Self.failures)},"#,
                    figures: #""load_failures":500"#
                )
            },
        ]
        #expect(try changes.map { try Self.verdict($0).status } == changes.map { _ in .well })
    }

    @Test func `the first calls of a new process are no measure for later ones`() throws {
        let verdict = try Self.verdict {
            try $0.process(
                figures: #""reads":2000,"misses":1000,"loads":100,"load_ms":120000"#,
                earlier: #"{"reads":12,"misses":2,"loads":2,"load_ms":200}"#
            )
        }
        #expect(verdict.problems.map(\.kind) == [])
    }

    @Test func `a job that fails each time is not well during its next run`() throws {
        #expect(try Self.verdict { $0.job(nil, for: 10, now: 11) }.problems.map(\.subject) == [.job("nightly")])
    }

    @Test(arguments: [true, false])
    func `an open time is a warning only for a job that makes up for times`(makesUp: Bool) throws {
        var record = JobRecord(run: JobRecord.Run(time: 600, outcome: .succeeded))
        record.makesUp = makesUp
        record.times.open = [OpenRange(times: 0...0, reason: .missed)]
        let verdict = try Self.verdict { [record] in
            $0.jobs = .seen([JobStatus(name: "sync", record: record, isRunning: false, now: 700)])
        }
        #expect(verdict.problems.map(\.kind) == (makesUp ? [.jobOpenTimes] : []) && verdict.status != .critical)
    }

    @Test(arguments: [true, false])
    func `times that pass during a run alert while it hangs, and not after its success`(hangs: Bool) throws {
        var record = JobRecord(run: JobRecord.Run(time: 0, outcome: hangs ? nil : .succeeded), due: hangs ? 0 : 120)
        record.next = hangs ? 30 : 120
        record.makesUp = true
        record.times.open = [OpenRange(times: 30...30, reason: .missed, isSkipped: true)]
        let problems = try Self.verdict { [record] in
            $0.jobs = .seen([JobStatus(name: "sync", record: record, isRunning: hangs, now: 100)])
        }.problems
        let command =
            hangs ? "`holdfast jobs --cancel 'sync'`" : "`holdfast jobs --run 'sync' --for 1970-01-01T00:00:30Z`"
        #expect(problems.map(\.failures) == [hangs ? 1 : 0] && problems[0].nextStep.contains(command))
    }

    @Test(arguments: [(1, 0), (2, 1)])
    func `a frequent job that keeps failing alerts although it has retries left`(earlier: Int, failures: Int) throws {
        var record = JobRecord(run: JobRecord.Run(time: 0, outcome: .failed), due: 0)
        record.run?.earlierAttempts = earlier
        record.run?.retryAt = 200
        record.times.open = [OpenRange(times: 30...30, reason: .missed, isSkipped: true)]
        let verdict = try Self.verdict { [record] in
            $0.jobs = .seen([JobStatus(name: "sync", record: record, isRunning: false, now: 100)])
        }
        #expect(verdict.problems.map(\.failures) == [failures])
    }

    @Test func `work that has outlived its lost lock is one problem`() throws {
        let verdict = try Self.verdict { try $0.process(#""incidents":{"lost":"stock","outlived":"stock"},"#) }
        #expect(verdict.problems.map(\.kind) == [.workOutlivedLease])
    }

    @Test func `a run is late a minute after the time of the next one`() throws {
        var record = JobRecord(run: JobRecord.Run(time: 0, outcome: nil), due: 0)
        record.next = 30
        let kinds = try [89.0, 91].map { [record] now in
            try Self.verdict { $0.jobs = .seen([JobStatus(name: "sync", record: record, isRunning: true, now: now)]) }
                .problems.map(\.kind)
        }
        #expect(kinds == [[], [.jobOverdue]])
    }

    @Test(arguments: [(true, HealthVerdict.Status.critical), (false, .unknown)])
    func `a full store is down, and one that refuses the observer is unknown`(
        isFull: Bool,
        status: HealthVerdict.Status
    ) throws {
        let error = LockError(.storeRefused, "refused").passing(if: isFull)
        #expect(try Self.verdict { $0.store = Observed(error) }.status == status)
    }

    @Test func `critical problems come first, and a user's alert counts`() throws {
        let verdict = try Self.verdict {
            ($0.store, $0.alerts) = (.failed("OOM"), [.test(at: .now)])
            $0.tier { $0.servers = [TierMemory(used: 101, maximum: 100)] }
        }
        #expect(verdict.problems.map(\.kind) == [.storeDown, .tierFull, .alert] && verdict.status == .critical)
    }

    @Test func `a process remembers a lost lock for a minute, unless a cache has taken it`() throws {
        try simulate { clock in
            let locks = try LockService(store: MemoryStore(clock: clock), clock: clock)
            let service = Task.simulated { try await locks.run() }
            for name: Resource in ["cache/rebuild/products", "cache/users/ada"] {
                var options = LockOptions(lease: .seconds(5))
                options.belongsToCache = name == "cache/users/ada"
                try? await locks.withLock(name, options: options) { _ in
                    _ = try await locks.forceRelease(name)
                    try await clock.sleep(for: .seconds(10))
                }
            }
            #expect(locks.incidents == ["lost": "cache/rebuild/products"])
            try await clock.sleep(for: .seconds(61))
            #expect(locks.incidents.isEmpty)
            service.cancel()
            _ = await service.result
        }
    }

    @Test func `a problem of the setup is critical, and a kind of call of a later version counts`() throws {
        let verdict = try Self.verdict {
            $0.findings = [Finding(name: "eviction", value: "allkeys-lru", severity: .problem)]
            try $0.process(#""calls":{"new":{"succeeded":0,"failed":4,\#(Self.failures)}},"#)
        }
        #expect(verdict.problems.map(\.kind) == [.storeUnsafe, .callsFail] && verdict.status == .critical)
    }

    @Test func `timeouts of one lock among many are a problem for a while, and tries are none`() throws {
        try simulate { clock in
            let locks = try LockService(store: MemoryStore(clock: clock), clock: clock)
            let service = Task.simulated { try await locks.run() }
            func subjects() throws -> [HealthProblem.Subject] {
                try Self.verdict { $0.own = ProcessReport(of: locks) }.problems.map(\.subject)
            }
            let holder = try await locks.acquire("stock")
            for wait in [Duration.zero, .seconds(1)] {
                for _ in 0..<3 {
                    try? await locks.withLock("stock", waitingAtMost: wait) { _ in }
                    for _ in 0..<100 { try await locks.withLock("other") { _ in } }
                }
                #expect(try subjects() == (wait == .zero ? [] : [.lock("stock")]))
            }
            await holder.release()
            try await clock.sleep(for: .seconds(60))
            #expect(try subjects().isEmpty)
            service.cancel()
            _ = await service.result
        }
    }

    @Test(arguments: [100, 2000, 9000])
    func `a source that hangs is a problem, and a caller that leaves at once is none`(milliseconds: Int) throws {
        try simulate { clock in
            let caches = try CacheService(clock: clock)
            let service = Task.simulated { try await caches.run() }
            let cache = try caches.cache("products", of: Int.self, keyedBy: Int.self) {
                $0.options.hardTimeout = .seconds(3)
            }
            let query = Task.simulated {
                try await clock.sleep(for: .seconds(20))
                return 1
            }
            let read = Task.simulated { try await cache.value(for: 1) { try await query.value } }
            try await clock.sleep(for: .milliseconds(milliseconds))
            read.cancel()
            _ = await read.result
            let verdict = try Self.verdict { $0.caches = .seen(TierStatus(processes: [caches.reportForOperators()])) }
            #expect(verdict.problems.map(\.kind) == (milliseconds < 1000 ? [] : [.loadsFail]))
            service.cancel()
            _ = await service.result
        }
    }

    @Test func `one failure in a busy process is no problem`() {
        var calls = OutcomeCounter()
        for _ in 0..<50 { calls.succeed(at: 99_000_000_000) }
        calls.fail(with: "error", at: 100_000_000_000)
        #expect(calls.recent(at: 101_000_000_000).isFailing)
        calls.succeed(at: 100_000_000_000)
        #expect(!calls.recent(at: 101_000_000_000).isFailing)
    }
}
