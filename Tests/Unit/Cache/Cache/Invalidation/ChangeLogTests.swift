// SPDX-License-Identifier: Apache-2.0

import CacheTestSupport
import HoldfastCache
import HoldfastCore
import HoldfastTestSupport
import HoldfastTesting
import Synchronization
import Testing

@Suite("Shared caches that follow a log of changes", .timeLimit(.minutes(15)))
struct ChangeLogTests {
    /// A table whose rows are their numbers of changes.
    private final class Database: ChangeFeed, ResumableChangeFeed, ChangeLog {
        let tables = ["shop.product"]
        let pollInterval = Duration.milliseconds(50)
        let shared: Shared
        let commits = Kept<Int>()
        let queries = Counter()
        let latency = Mutex(Duration.milliseconds(20))

        init(clock: ManualClock) { self.shared = Shared(clock: clock) }

        func changes() -> AsyncStream<TableChanges> { AsyncStream { _ in } }
        func openLog() -> any ChangeLog { self }
        func watchTables() -> CacheError? { nil }

        func poll(after position: FeedPosition?) async throws -> FeedBatch {
            if position != nil { try await self.shared.clock.sleep(for: self.pollInterval) }
            return try await self.read(after: position)
        }

        func read(after position: FeedPosition?) async throws -> FeedBatch {
            try await self.shared.clock.sleep(for: self.latency.withLock { $0 })
            let commits = self.commits.all
            var batch = FeedBatch(upTo: FeedPosition(source: "shop", cursor: "\(commits.count)", layouts: []))
            batch.changes.mayBeIncomplete = position == nil
            for row in commits.dropFirst(position.flatMap { Int($0.cursor) } ?? commits.count) {
                batch.changes.formUnion(TableChanges(table: "product", rows: ["\(row)"]))
            }
            return batch
        }

        func row(_ id: Int, through process: Process) async throws -> Int {
            try await process.cache.value(for: id, tags: TableTags().row(id, of: "shop.product")) {
                self.queries.next()
                return self.commits.all.count { $0 == id }
            }
        }

        /// Returns the write that puts the reader's lease back as it is now.
        func backUpLease() async throws -> TierWrite {
            let keys = try await self.shared.tier.keys(in: ClaimRecords.namespace, prefix: "feed/", after: nil).keys
            let entry = try await self.shared.tier.read(keys, in: ClaimRecords.namespace).entries.first
            return TierWrite(key: keys[0], payload: try #require(entry?.payload), timeToLive: .seconds(3600))
        }

        func withProcess(isCutOff: Bool = false, _ body: (Process) async throws -> Void) async throws {
            let link = Link(clock: self.shared.clock)
            link.isCut.withLock { $0 = isCutOff }
            var tier = ForwardingTier(inner: self.shared.tier)
            tier.beforeRead = link.check
            tier.beforeWrite = { namespace in
                try await link.check()
                if namespace == ClaimRecords.namespace { link.renewals.next() }
            }
            tier.afterWrite = { namespace in
                guard namespace == ClaimRecords.namespace, link.losesNextReply.withLock({ exchange(&$0, with: false) })
                else { return }
                throw CacheError(.tierUnavailable, "no reply")
            }
            tier.beforeInvalidation = link.check
            try await withCacheService(CacheService(tier: tier, bus: self.shared.bus, clock: self.shared.clock)) {
                service in
                let cache: SharedCache<Int, Int> = try service.sharedCache("c") {
                    $0.options.timeToLive = .seconds(3600)
                }
                let invalidator = ChangeFeedInvalidator(self, invalidating: [cache], clock: self.shared.clock)
                async let _ = invalidator.follow()
                try await body(Process(service: service, cache: cache, link: link))
            }
        }
    }

    private final class Link: Sendable {
        let isCut = Mutex(false)
        let latency = Mutex(Duration.zero)
        /// Whether the next write of the reader's lease succeeds without a reply.
        let losesNextReply = Mutex(false)
        /// The writes of the reader's lease.
        let renewals = Counter()
        private let clock: ManualClock

        init(clock: ManualClock) { self.clock = clock }

        @Sendable func check() async throws {
            let latency = self.latency.withLock { $0 }
            if latency > .zero { try await self.clock.sleep(for: latency) }
            if self.isCut.withLock({ $0 }) { throw CacheError(.tierUnavailable, "cut off") }
        }
    }

    private struct Process: Sendable {
        let service: CacheService
        let cache: SharedCache<Int, Int>
        let link: Link
    }

    @Test(arguments: [false, true], [20, 5000])
    func `the first reads after a start get no row that was changed before it`(wasKilled: Bool, latency: Int) throws {
        try simulate { clock in
            let database = Database(clock: clock)
            try await database.withProcess { process throws in
                _ = try await [database.row(1, through: process), database.row(2, through: process)]
                try await clock.sleep(for: .seconds(2))
                process.link.isCut.withLock { $0 = wasKilled }
            }
            database.commits.add(1)
            database.latency.withLock { $0 = .milliseconds(latency) }
            try await database.withProcess { process throws in
                #expect(try await [database.row(1, through: process), database.row(2, through: process)] == [1, 0])
                // Reads do not wait for a slow feed, and so load the unchanged row too.
                #expect(database.queries.value == (latency == 20 ? 3 : 4))
            }
        }
    }

    @Test(arguments: [[0], [1], [0, 1]])
    func `processes that were cut off end only the rows that have changed`(cutOff: [Int]) throws {
        try simulate { clock in
            let database = Database(clock: clock)
            try await database.withProcess { first in
                _ = try await [0, 1, 1200].asyncMap { try await database.row($0, through: first) }
                try await database.withProcess { second in
                    let links = cutOff.map { [first, second][$0].link }
                    try await clock.sleep(for: .seconds(2))
                    for link in links { link.isCut.withLock { $0 = true } }
                    for row in 1...1200 {
                        database.commits.add(row)
                        if row.isMultiple(of: 100) { try await clock.sleep(for: .seconds(1)) }
                    }
                    for link in links { link.isCut.withLock { $0 = false } }
                    try await clock.sleep(for: .seconds(2))
                    try await database.withProcess { third throws in
                        #expect(try await [0, 1, 1200].asyncMap { try await third.cache.get($0) } == [0, nil, nil])
                    }
                }
            }
        }
    }

    @Test func `a reader with a slow tier keeps its lease`() throws {
        try simulate { clock in
            let database = Database(clock: clock)
            try await database.withProcess { first in
                try await clock.sleep(for: .seconds(2))
                first.link.latency.withLock { $0 = .milliseconds(1300) }
                try await clock.sleep(for: .seconds(5))
                try await database.withProcess { second in
                    try await clock.sleep(for: .seconds(60))
                    #expect(first.link.renewals.value > 20)
                    #expect(second.link.renewals.value == 0)
                }
            }
        }
    }

    @Test func `a process that starts during an outage goes on from the stored position`() throws {
        try simulate { clock in
            let database = Database(clock: clock)
            try await database.withProcess { process throws in
                _ = try await [1, 2].asyncMap { try await database.row($0, through: process) }
                try await clock.sleep(for: .seconds(2))
            }
            database.commits.add(1)
            try await database.withProcess(isCutOff: true) { process throws in
                try await clock.sleep(for: .seconds(7))
                process.link.isCut.withLock { $0 = false }
                try await clock.sleep(for: .seconds(2))
                #expect(try await [1, 2].asyncMap { try await process.cache.get($0) } == [nil, 0])
            }
        }
    }

    /// Who is the reader in a backup of the tier.
    enum BackedUpReader: CaseIterable { case runningProcess, nobody, endedProcess }

    @Test(arguments: BackedUpReader.allCases)
    func `after a restore of the tier, its reader repeats the changes since the backup`(reader: BackedUpReader) throws {
        try simulate { clock in
            let database = Database(clock: clock)
            var backup: TierWrite?
            try await database.withProcess { _ throws in
                try await clock.sleep(for: .seconds(2))
                backup = try await database.backUpLease()
            }
            if reader == .nobody { backup = try await database.backUpLease() }
            try await database.withProcess { process throws in
                try await clock.sleep(for: .seconds(2))
                if reader == .runningProcess { backup = try await database.backUpLease() }
                database.commits.add(1)
                try await clock.sleep(for: .milliseconds(2500))
                _ = try await [1, 2].asyncMap { try await database.row($0, through: process) }
                _ = try await database.shared.tier.write([try #require(backup)], in: ClaimRecords.namespace)
                try await clock.sleep(for: .seconds(6))
                #expect(try await [1, 2].asyncMap { try await process.cache.get($0) } == [nil, 0])

                // It repeats them once, and goes on.
                _ = try await database.row(1, through: process)
                database.commits.add(2)
                try await clock.sleep(for: .seconds(6))
                #expect(try await [1, 2].asyncMap { try await process.cache.get($0) } == [1, nil])
            }
        }
    }

    @Test func `a process that reads during an outage goes on from its own position in the restored tier`() throws {
        try simulate { clock in
            let database = Database(clock: clock)
            try await database.withProcess { former in
                try await clock.sleep(for: .seconds(2))
                let backup = try await database.backUpLease()
                former.link.isCut.withLock { $0 = true }
                try await database.withProcess { reader throws in
                    try await clock.sleep(for: .seconds(6))
                    former.link.isCut.withLock { $0 = false }
                    database.commits.add(1)
                    try await clock.sleep(for: .seconds(6))
                    _ = try await [1, 2].asyncMap { try await database.row($0, through: reader) }

                    for process in [former, reader] { process.link.isCut.withLock { $0 = true } }
                    try await clock.sleep(for: .seconds(6))
                    _ = try await database.shared.tier.write([backup], in: ClaimRecords.namespace)
                    for process in [former, reader] { process.link.isCut.withLock { $0 = false } }
                    try await clock.sleep(for: .seconds(6))
                    try await database.withProcess { new throws in
                        let rows = try await [1, 2].asyncMap { try await new.cache.get($0) }
                        #expect(rows == [nil, 0])
                    }
                }
            }
        }
    }

    @Test(arguments: [false, true])
    func `a lost reply costs no invalidation, and an evicted lease one`(isEvicted: Bool) throws {
        try simulate { clock in
            let database = Database(clock: clock)
            try await database.withProcess { process throws in
                try await clock.sleep(for: .milliseconds(2500))
                let before = database.shared.tier.counts.invalidations
                if isEvicted {
                    database.shared.tier.evict(try await database.backUpLease().key, in: ClaimRecords.namespace)
                }
                process.link.losesNextReply.withLock { $0 = !isEvicted }
                for row in 1...20 {
                    database.commits.add(row)
                    try await clock.sleep(for: .milliseconds(200))
                }
                // The tags of each row and of its table.
                #expect(database.shared.tier.counts.invalidations - before == (isEvicted ? 41 : 40))
            }
        }
    }

    @Test func `a reader whose database hangs is not relied on, and is replaced`() throws {
        try simulate { clock in
            let database = Database(clock: clock)
            try await database.withProcess { reader throws in
                _ = try await database.row(1, through: reader)
                try await clock.sleep(for: .seconds(2))
                database.latency.withLock { $0 = .seconds(3600) }
                try await clock.sleep(for: .milliseconds(100))
                database.latency.withLock { $0 = .zero }
                database.commits.add(1)
                try await database.withProcess { process throws in
                    for _ in 0..<20 {
                        #expect(try await process.cache.get(1) == nil)
                        try await clock.sleep(for: .milliseconds(500))
                    }
                    #expect(try await reader.cache.get(1) == nil)
                }
            }
        }
    }

    @Test func `a feed that hangs shows its delay, and fails until it has caught up`() throws {
        try simulate { clock in
            let database = Database(clock: clock)
            try await database.withProcess { process throws in
                try await clock.sleep(for: .seconds(20))
                #expect(try #require(process.service.report().feedDelay) <= .milliseconds(20))
                database.latency.withLock { $0 = .seconds(15) }
                try await clock.sleep(for: .seconds(12))
                #expect(try #require(process.service.report().feedDelay) > .seconds(11))
                #expect(process.service.report().failing == [.feed])
                database.latency.withLock { $0 = .zero }
                try await clock.sleep(for: .seconds(4))
                #expect(process.service.report().failing.isEmpty)
            }
        }
    }
}

extension [Int] {
    fileprivate func asyncMap<Value>(_ transform: (Int) async throws -> Value) async throws -> [Value] {
        var values: [Value] = []
        for element in self {
            values.append(try await transform(element))
        }
        return values
    }
}
