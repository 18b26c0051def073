// SPDX-License-Identifier: Apache-2.0

import Holdfast
import HoldfastCache
import HoldfastSystem

/// The part of the verdict that comes from the tier, and from what processes report through it.
extension HealthVerdict {
    typealias User = (process: ProcessReport, cache: ProcessReport.CacheState)

    /// The parts of a cache service that fail while a server is down; the change feed often reads the store's database.
    private static let causes: [String: HealthProblem.Cause] = [
        CachePart.locks.description: .store, CachePart.feed.description: .store,
        CachePart.invalidation.description: .tier, CachePart.reports.description: .tier,
    ]

    mutating func addTierOutage(_ reason: String) {
        let next = "check the server of the caches; meanwhile each process loads for itself"
        self.add(.tierDown, of: .tier, saying: "The shared tier does not work: \(reason)", next: next)
    }

    mutating func judge(_ tier: TierStatus) {
        let part = tier.servers.count > 1 ? "a server of the shared tier" : "the shared tier"
        for memory in tier.servers {
            guard !memory.evicts, let maximum = memory.maximum, memory.used > maximum / 10 * 9 else { continue }
            self.add(
                .tierFull,
                of: .tier,
                saying: "The memory of \(part) is \(memory.used < maximum ? "nearly full" : "full"): "
                    + "\(ByteText.text(Int(memory.used))) of \(ByteText.text(Int(maximum)))",
                next: "give it more memory, or invalidate all of its largest cache"
            )
        }
        if let reason = tier.failure { self.addTierOutage(reason) }
        if let reason = tier.busFailure {
            self.add(
                .busSilent,
                of: .tier,
                saying: "The bus does not work: \(reason)",
                next: "check the server of the bus"
            )
        }
        for reason in tier.refusals {
            self.add(
                .unchecked,
                of: .tier,
                saying: "The caches cannot be checked: \(reason)",
                next: Self.adviceOnUnchecked
            )
        }
        if tier.isCollecting, tier.refusals.isEmpty, tier.failure == nil {
            let summary = "A process has not answered yet; without a working bus that takes up to 12 s"
            self.add(.checking, of: .tier, saying: summary, next: "`holdfast doctor --health` waits for it")
        }
        self.judgeEnds(in: tier)
    }

    /// Judges the processes that have not ended in order, with one problem for a program that keeps failing.
    private mutating func judgeEnds(in tier: TierStatus) {
        for loop in tier.crashLoops {
            let last = loop.last
            let how = last.isFinal ? "with \(last.error ?? "calls that failed")" : "without shutting down"
            self.add(
                .processCrashes,
                of: .process(last.program),
                saying: "\(last.program) has ended \(loop.crashes) times in a row \(how)",
                next: "read the log of \(last.name)"
                    + (last.isFinal ? "" : ", and ask its supervisor whether memory ran out"),
                failures: loop.crashes
            )
        }
        let looping = Set(tier.crashLoops.map(\.last.program))
        for process in tier.failed where !looping.contains(process.program) {
            let summary = "\(process.name) has ended with \(process.error ?? "an error")"
            self.add(
                .processCrashes,
                of: .process(process.name),
                saying: summary,
                next: "read the log of \(process.name)"
            )
        }
        for process in tier.silent where !looping.contains(process.program) {
            // Ctrl-C ends a tool as a crash does.
            let isAlone = (tier.processes + tier.silent).count { $0.program == process.program } == 1
            let isTool = isAlone && (process.hasTerminal == true || process.lifetime < CallRules.memory)
            self.add(
                .processSilent,
                of: .process(process.name),
                saying: "\(process.name) has stopped answering",
                next: "check whether it hangs, has crashed, or cannot reach the tier",
                failures: isTool ? 0 : 1
            )
        }
    }

    mutating func judge(_ processes: [ProcessReport]) {
        for process in processes { self.judge(process) }
        for problem in self.problems where problem.kind == .workOutlivedLease {
            self.remove(.lockLost, of: problem.subject)
        }
        self.judgeCalls(of: processes)
        let users: [User] = processes.flatMap { process in process.caches.map { (process, $0) } }
        for (name, users) in Dictionary(grouping: users, by: \.cache.name).sorted(by: { $0.key < $1.key }) {
            self.judgeCalls(of: name, in: users)
            let running = users.filter { !$0.process.isFinal }
            self.judgeDeadLetters(of: name, in: running)
            self.judgeTrends(of: name, in: running)
        }
    }

    private mutating func judge(_ process: ProcessReport) {
        let (name, next) = (process.name, "read the log of \(process.name)")
        for part in process.failing {
            let (kind, text): (HealthProblem.Kind, String) =
                switch part {
                case CachePart.tier.description: (.tierDown, "cannot use the shared tier")
                case CachePart.locks.description: (.partFailing, "gets no locks for its caches from the lock store")
                case CachePart.bus.description: (.busSilent, "is cut off from the bus, and learns of changes late")
                case CachePart.invalidation.description: (.partFailing, "has removals that have not reached the tier")
                case CachePart.journal.description: (.partFailing, "cannot use its journal")
                case CachePart.writer.description: (.partFailing, "cannot write changes to the source")
                case CachePart.feed.description: (.partFailing, "has a change feed that misses changes")
                case CachePart.reports.description: (.partFailing, "has failed to answer operators")
                default: (.partFailing, "has a problem with: \(part)")
                }
            var problem = HealthProblem(kind, of: .process(name), saying: "\(name) \(text)", next: next)
            problem.cause = Self.causes[part] ?? problem.cause
            self.add(problem)
        }
        self.judgeIncidents(of: process)
        if process.omitted > 0 {
            let summary = "\(process.omitted) caches do not fit into the report of \(name)"
            self.add(.unchecked, of: .process(name), saying: summary, next: "look at the metrics of that process")
        }
    }

    /// Adds a problem for each kind of incident; one pause of a process costs all its locks, and is one cause.
    private mutating func judgeIncidents(of process: ProcessReport) {
        var locks: [LockIncident: [String]] = [:]
        for (key, lock) in (process.incidents ?? [:]).sorted(by: { $0.key < $1.key }) {
            guard let incident = LockIncident(rawValue: String(key.prefix { $0 != " " })) else { continue }
            locks[incident, default: []].append(lock)
        }
        if process.calls?[CallKind.acquisition.name]?.isFailing == true { locks[.requestFailed] = nil }
        let outlived = locks[.outlived] ?? []
        locks[.lost]?.removeAll(where: outlived.contains)
        for incident in LockIncident.allCases {
            guard let names = locks[incident], let first = names.first else { continue }
            let (kind, text): (HealthProblem.Kind, String) =
                switch incident {
                case .lost: (.lockLost, "has lost")
                case .outlived: (.workOutlivedLease, "went on working after the end of its lease on")
                case .deadlock: (.deadlock, "was in a deadlock on")
                case .renewalUnanswered: (.renewalsUnanswered, "got no answer to a renewal of")
                case .requestFailed: (.requestsFail, "got an error of the store for")
                }
            self.add(
                kind,
                of: names.count == 1 ? .lock(first) : .process(process.name),
                saying: "\(process.name) \(text) \(names.map { "'\($0)'" }.joined(separator: ", ")) in the last minute",
                next: "read the log of \(process.name)"
            )
        }
    }

    private mutating func judgeDeadLetters(of name: String, in users: [User]) {
        let letters = users.reduce(0) { $0 + $1.cache.figures[.deadLetters] }
        guard letters > 0 else { return }
        self.add(
            .deadLetters,
            of: .cache(name),
            saying:
                "The cache '\(name)' has \(letters) dead \(letters == 1 ? "letter" : "letters"): changes that its source lacks",
            next: "mend the source, and let the program call retryDeadLetters or discardDeadLetters"
        )
    }

    private mutating func judgeTrends(of name: String, in users: [User]) {
        func report(_ kind: HealthProblem.Kind, saying text: String, next: String) {
            self.add(kind, of: .cache(name), saying: "The cache '\(name)' \(text)", next: next)
        }
        let trends = CacheTrends(of: name, in: users)
        if trends.areLoadsSlow {
            report(.loadsSlow, saying: "takes over twice as long to load as before", next: "holdfast profile")
        }
        if trends.hasHitRatioFallen {
            report(
                .hitRatioFell,
                saying: "has lost over a fifth of its hit ratio",
                next: "look for evictions and invalidations"
            )
        }
        if trends.isMemoryFull {
            report(.memoryFull, saying: "evicts an entry for most reads", next: "raise its capacity")
        }
        if users.contains(where: { $0.cache.unbounded == true && $0.cache.figures[.bytes] > 1 << 30 }) {
            report(.memoryLarge, saying: "takes over 1 GiB of a process", next: "give it a capacity in bytes")
        }
    }
}
