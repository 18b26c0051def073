// SPDX-License-Identifier: Apache-2.0

import CacheTestSupport
import Foundation
import Holdfast
import HoldfastCache
import HoldfastFileCache
import HoldfastPostgresCache
import HoldfastRedisCache
import HoldfastTestSupport
import HoldfastTesting
import Synchronization

/// What the workers do; each has a name of its own in the store.
enum Workload: String, Sendable, Codable, CaseIterable {
    case mutex, barging, semaphore, election, counter, once, schedule, cache
    case readWrite = "read-write"
    /// Holds that last longer than a lease, in all modes.
    case long
    /// Holds of several seconds with the default lease, whose renewals are too rare to find a loss.
    case defaultLease = "default-lease"
    /// Many tasks under one lock, which all want another one.
    case fanOut = "fan-out"
    /// Long holds after an upgrade, with conversions of a re-entry, beside readers.
    case conversion
    /// Short holds on many names, which go on while other workers fail.
    case names
    /// Holds that several transactions of PostgreSQL check.
    case fence
    /// A schedule that differs between the workers, with pauses and runs on request.
    case control
    /// A schedule and `once` whose transactions of PostgreSQL have their records.
    case commit
    /// The calls of a ``ProgressRun``, which has workers of its own.
    case progress
    /// The exam of a ``RecoveryRun``, which has services of its own.
    case recovery

    var hasRandomFaults: Bool { self != .progress && self != .recovery }

    /// The tasks in each worker; several also wait for each other within the process.
    var tasks: Int {
        switch self {
        case .names, .defaultLease: 3
        case .mutex, .readWrite: 2
        default: 1
        }
    }

    func isSupported(by store: StoreCapabilities) -> Bool {
        switch self {
        case .barging: store.barges
        case .semaphore: store.modes.contains(.permit)
        case .readWrite: store.modes.contains(.shared)
        case .conversion: store.converts && store.modes.contains(.update)
        // The restart guard of a run is shorter than that lease.
        case .defaultLease: store.sessionLease == nil && store.name != StoreCapabilities.quorumName
        case .once: store.sessionLease == nil
        case .fence, .commit: store.name == "postgres"
        default: true
        }
    }
}

/// What one worker is to do; its argument, as JSON.
struct Order: Sendable, Codable {
    /// How long a worker may need to get through without faults.
    static let liveBound = Duration.seconds(20)
    /// The prefix on the servers of a run.
    static let usualPrefix = "chaos/"

    var name = ""
    var seed: UInt64 = 0
    /// The URL of the store; `nil` for the user's own.
    var url: String?
    /// The second URL of an ``Examinee``, and the database that it follows.
    var cachesURL: String?
    var database = ""
    /// The start of all names in the store.
    let prefix: String
    let workloads: [Workload]
    /// The directory, the clock and the plan for the cache; the cache is used only if it has a tier.
    var shared: WorkerOrder

    /// Creates the order of a run in which the rows behind the cache change until a time.
    init(
        workloads: [Workload],
        prefix: String,
        directory: String,
        changingUntil end: ContinuousClock.Instant,
        using generator: inout SeededGenerator
    ) {
        let plan = CacheWorkload.Plan(
            CacheWorkload.Writing.allCases.randomElement(using: &generator) ?? .aside,
            expires: false,
            revalidationInterval: .seconds(60),
            pause: .milliseconds(250),
            times: (lastChange: end - .now, end: .seconds(86_400))
        )
        self.seed = generator.next()
        self.prefix = prefix
        self.workloads = workloads
        self.shared = WorkerOrder(plan, directory: directory)
    }

    /// The file with which the driver tells the workers to end.
    var stopFile: String { "\(self.shared.directory)/stop" }

    /// The file with which the driver tells this worker to end its schedule, and which the worker then removes.
    var drainFile: String { "\(self.shared.directory)/drain-\(self.name)" }

    /// The file with which the driver asks any worker to wait at a commit of some work; that worker renames it.
    func commitFile(of work: String) -> String { "\(self.shared.directory)/commit-\(work)" }

    /// Starts the worker, with further environment variables as `NAME=VALUE`.
    func startWorker(with environment: [String] = []) throws -> ChildProcess {
        let order = String(decoding: try JSONEncoder().encode(self), as: UTF8.self)
        return try ChildProcess(
            "/usr/bin/env",
            arguments: environment + ["/proc/\(getpid())/exe", "worker", order],
            log: "\(self.shared.directory)/\(self.name).log"
        )
    }

    func resource(_ workload: Workload) -> Resource { Resource(escaping: self.prefix + workload.rawValue) }

    /// Returns whether a lock or a key belongs to the record of a completed job.
    func isRecord(_ name: String) -> Bool { name.contains("/done") }
}

/// A process that uses the store in all ways at once, and records what it observes.
final class Worker: Sendable {
    static let lease = Duration.seconds(2)

    let order: Order
    let journal: Journal
    let attempts = Atomic(0)
    private let generator: Mutex<SeededGenerator>
    /// The workloads of the tasks that have not ended.
    private let running = Mutex<[Workload]>([])

    init(_ order: Order) throws {
        self.order = order
        self.journal = try Journal(in: order.shared.directory, process: order.name)
        self.generator = Mutex(SeededGenerator(seed: order.seed))
    }

    /// Works until the driver says stop, and then until each workload has succeeded once more.
    func run() async throws {
        var configuration = LockServiceConfiguration()
        let store = try StoreKind.connect(to: self.order.url)
        if self.order.workloads != [.progress] {
            configuration.lease = Self.lease
        } else if store.capabilities.sessionLease == nil {
            // Such a lease needs renewals within a run. A session keeps its default, which must outlast an election.
            configuration.lease = JobWork.lease
        }
        let observer = ReasonObserver(journal: self.journal)
        try await withLockService(store: store, configuration: configuration, observer: observer) { locks in
            await withDiscardingTaskGroup { group in
                let tasks = self.order.workloads.flatMap { repeatElement($0, count: $0.tasks) }
                for workload in tasks where workload.isSupported(by: locks.capabilities) {
                    self.running.withLock { $0.append(workload) }
                    group.addTask {
                        await self.run(workload, on: locks)
                        self.running.withLock { if let index = $0.firstIndex(of: workload) { $0.remove(at: index) } }
                    }
                }
                await self.awaitEnd()
            }
        }
    }

    private func run(_ workload: Workload, on locks: LockService) async {
        let name = self.order.resource(workload)
        let work = LockWork(worker: self, locks: locks, resource: name)
        let jobs = JobWork(worker: self, locks: locks, name: name)
        switch workload {
        case .mutex: await self.repeating { await work.mutex(.fair) }
        case .barging: await self.repeating { await work.mutex(.barging) }
        case .readWrite: await self.repeating { await work.readWrite() }
        case .semaphore: await self.repeating { await work.semaphore() }
        case .long: await self.repeating { await work.long() }
        case .defaultLease:
            await self.repeating {
                // The names change, because killed workers leave theirs locked.
                let period = Int(self.order.shared.now / .seconds(10))
                let one = Resource(escaping: "\(name.name)/\(period)/\(self.random(8))")
                return await LockWork(worker: self, locks: locks, resource: one).withDefaultLease()
            }
        case .fanOut: await self.repeating { await work.fanOut() }
        case .conversion: await self.repeating { await work.conversion() }
        case .names:
            await self.repeating {
                let one = Resource(escaping: "\(name.name)/\(self.random(32))")
                return await LockWork(worker: self, locks: locks, resource: one).mutex(.fair)
            }
        case .fence:
            let transactions = FencedTransactions(of: self)
            // With a few names, some holds have waiters and some have none.
            await self.repeating {
                let one = Resource(escaping: "\(name.name)/\(self.random(3))")
                return await LockWork(worker: self, locks: locks, resource: one).fence(by: transactions)
            }
        case .election: await self.repeating { await work.election() }
        case .counter: await self.repeating { await work.count() }
        case .once: await self.repeating { await jobs.consume() }
        case .schedule:
            await self.untilStop(or: self.order.drainFile) { await jobs.runSchedule() }
            unlink(self.order.drainFile)
        case .control:
            await withDiscardingTaskGroup { group in
                group.addTask { await jobs.runSchedule(every: 1 + self.random(3)) }
                if self.order.shared.process == 0 { await self.repeating(jobs.operate) } else { await self.awaitStop() }
                group.cancelAll()
            }
        case .commit:
            // The user's own database gets no tables.
            guard self.order.url != nil else { return }
            let commits = CommitWork(worker: self, locks: locks, name: name, transactions: FencedTransactions(of: self))
            async let _: Void = commits.runSchedule()
            await self.repeating(commits.consume)
        case .cache: await self.untilStop { await self.useCache(locks) }
        case .progress: await self.untilStop { await self.serveCalls(locks) }
        case .recovery: break
        }
    }

    private func serveCalls(_ locks: LockService) async {
        do {
            try await CallServer(self.order, locks: locks).run()
        } catch {
            self.examine(error, of: self.order.resource(.progress))
        }
    }

    private func useCache(_ locks: LockService) async {
        let order = self.order.shared
        guard !order.tier.isEmpty else { return }
        do {
            let tier: any CacheTier
            let bus: any CacheBus
            if order.tier.hasPrefix("/") {
                tier = try FileCacheTier(FileCacheConfiguration(directory: order.tier))
                bus = try FileCacheBus(directory: order.tier)
            } else if order.tier.hasPrefix("postgres") {
                let postgres = try PostgresPool(url: order.tier)
                (tier, bus) = (PostgresCacheTier(postgres), PostgresCacheBus(postgres))
            } else {
                let redis = try RedisCacheConnection(url: order.tier)
                (tier, bus) = try (RedisCacheTier(redis), RedisCacheBus(redis))
            }
            let host = CacheWorkload.Host(
                process: order.process,
                clock: ContinuousClock(),
                now: { order.now },
                record: order.record
            )
            var configuration = order.plan.service
            // Redlock and ZooKeeper guard the loads, because their tier has no faults. Elsewhere the tier does.
            let store = locks.capabilities
            configuration.guardsLoadsWithLocks = store.name == StoreCapabilities.quorumName || store.name == "zookeeper"
            await CacheWorkload(order.plan, host: host, storage: order, seed: self.order.seed).run(
                try CacheService(configuration: configuration, tier: tier, bus: bus, locks: locks),
                journal: FileWriteJournal(directory: "\(order.directory)/writes-\(order.process)")
            )
        } catch {
            self.journal.record(.failed("the cache does not start: \(error)"))
        }
    }

    // MARK: - The end

    private var isStopping: Bool { access(self.order.stopFile, F_OK) == 0 }

    /// Repeats an operation, which returns whether it has succeeded.
    private func repeating(_ operation: () async -> Bool) async {
        while true {
            let isLast = self.isStopping
            if await operation(), isLast { return }
            try? await Task.sleep(for: self.milliseconds(0...30))
        }
    }

    private func untilStop(or file: String = "", _ work: @escaping @Sendable () async -> Void) async {
        await withDiscardingTaskGroup { group in
            group.addTask { await work() }
            await self.awaitStop(or: file)
            group.cancelAll()
        }
    }

    private func awaitStop(or file: String = "") async {
        while !self.isStopping, access(file, F_OK) != 0 { try? await Task.sleep(for: .milliseconds(100)) }
    }

    /// Ends the process if a workload does not get through.
    private func awaitEnd() async {
        await self.awaitStop()
        if (try? await wait(atMost: Order.liveBound) { self.running.withLock { $0.isEmpty } }) == true { return }
        let names = self.running.withLock { Set($0.map(\.rawValue)) }.sorted().joined(separator: ", ")
        self.journal.record(.failed("\(names) did not get through after the last fault"))
        _exit(0)
    }

    // MARK: - Small things

    /// Records an error unless a fault or a wait limit explains it.
    func examine(_ error: any Error, of resource: Resource) {
        if let error = error as? LockError, error.isPassing || [.timeout, .lost].contains(error.code) { return }
        if !(error is CancellationError) { self.journal.record(.failed("\(resource): \(error)")) }
    }

    func random(_ count: Int) -> Int { self.generator.withLock { Int.random(in: 0..<count, using: &$0) } }

    func milliseconds(_ range: ClosedRange<Int>) -> Duration {
        self.generator.withLock { $0.duration(in: .milliseconds(range.lowerBound) ... .milliseconds(range.upperBound)) }
    }
}
