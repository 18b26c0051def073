// SPDX-License-Identifier: Apache-2.0

import Foundation
import ShopAPI

/// All that was seen of one run from outside; times are seconds since 1970, as in the servers' logs and tables.
struct History: Sendable {
    /// A row of the catalogue.
    struct RowID: Hashable, Sendable, CustomStringConvertible {
        let table: Shop.Table
        let id: Int

        var description: String { "\(self.table)/\(self.id)" }
    }

    /// A request, and what its client got.
    struct Call: Sendable {
        enum Outcome: Equatable, Sendable {
            case succeeded
            case failed(status: Int, text: String, asksForRetry: Bool)
            /// The connection failed, or a patient client gave up.
            case unanswered
            /// An impatient client closed the connection.
            case left
        }

        let id: Int
        let request: ShopRequest
        let replica: Int
        let time: ClosedRange<Double>
        let outcome: Outcome
        /// The content of a successful read.
        var page: Shop.Page?
        /// The content of an answer that is a count or a receipt.
        var number: Int?

        var hasFailed: Bool { self.outcome != .succeeded && self.outcome != .left }
    }

    /// An update that gives a row a higher version.
    struct Change: Sendable {
        let version: Int
        let sent: Double
        /// When its writer learned of the commit, if it did.
        var acknowledged: Double?
        /// The replica that made it, if the feed does not watch the table.
        var replica: Int?
    }

    /// A query of a loader, from the log of PostgreSQL.
    struct Load: Sendable {
        let time: Double
        let rows: [RowID]
    }

    /// Something that was done to the service or its servers.
    struct Incident: Sendable {
        enum Kind: Equatable, Sendable {
            /// The first start, or a deployment.
            case start
            case bulkImport
            /// A replica is killed, or frozen for longer than its lease.
            case kill(replica: Int)
            case source(failing: [Shop.Table])
            case store(restartsSource: Bool)
        }

        let name: String
        let kind: Kind
        let time: ClosedRange<Double>

        var isFault: Bool { self.kind != .start && self.kind != .bulkImport }
        var concernsStore: Bool { if case .store = self.kind { true } else { false } }
    }

    /// One process of a replica, from its start to its exit.
    struct Process: Sendable {
        let release: Int
        let started: Double
        var ended = Double.infinity
        /// What became of it, if it has crashed or has not shut down in time.
        var failure: String?
    }

    /// What `holdfast serve` said.
    struct Verdict: Sendable {
        let time: Double
        let status: String
        var problems: [String] = []
        /// The time of each job's run that has begun and not ended.
        var runsInProgress: [String: Double] = [:]
    }

    /// A row of the table `booking`: the effect of a payment or a message.
    struct Booking: Sendable {
        let key: String
        let call: Int
        let time: Double
    }

    /// A row of the table `heartbeat`, which the leader writes.
    struct Heartbeat: Sendable {
        let token: Double
        let time: Double
    }

    /// The connections of Holdfast in one process to PostgreSQL.
    struct Connections: Sendable {
        let process: String
        let count: Int
        let time: Double
        /// Whether one of them has at most asked for the start of the server, as the check of the address does.
        var includesCheck = false
    }

    /// The bytes that are left when the TTLs have passed.
    struct Size: Sendable {
        let partsOfStore: [String: Int]
        let replicas: Int

        var store: Int { self.partsOfStore.values.reduce(0, +) }
    }

    /// A time, and what Holdfast asked of the servers in it.
    struct Period: Sendable {
        var time = 0.0...0.0
        var statements = 0
        /// The pages that the statements have read; a statement can be a batch of any size.
        var pages = 0
        /// The commands in Redis, and the requests to ZooKeeper.
        var commands = 0
    }

    /// A time of pressure; unlike a fault, it excuses no failed call, late change or repeated effect.
    struct Episode: Sendable {
        let pressures: [Pressure]
        /// The time until the last of its calls has ended.
        let period: Period
        /// When the pressure itself ended.
        let end: Double

        var time: ClosedRange<Double> { self.period.time }
        /// The time in which the service must be as it was in the calm.
        var recovery: ClosedRange<Double> { self.end + 10...self.end + 15 }
    }

    /// The time of a rush, and the most answers a second that the service gave just before it or in it.
    struct Rush: Sendable {
        let time: ClosedRange<Double>
        let bestRate: Double
    }

    /// A loss that a replica has logged.
    struct LostLock: Sendable {
        let resource: String
        let reason: String
        let time: Double
    }

    /// The time from the start of the replicas to the last call.
    var time = 0.0...0.0
    /// The part of the run that has usual traffic and no incident, and the statements of Holdfast in it.
    var calm = Period()
    /// Whether the machine is expected to keep up, so that times can be judged.
    var isTimed = true
    /// Whether all incidents were planned, so that none excuses a repeat, a warning or an alert.
    var isOrderly = false
    /// Whether the locks and caches are in the database of the shop.
    var isOnPostgres = false
    var calls: [Call] = []
    /// The times of the reads that the load balancer has refused, which are not among the calls.
    var refusals: [Double] = []
    /// The changes of the rows that clients read.
    var changes: [RowID: [Change]] = [:]
    var loads: [Load] = []
    var incidents: [Incident] = []
    var processes: [Process] = []
    var verdicts: [Verdict] = []
    var connections: [Connections] = []
    /// The size after a tenth of the traffic of the calm, and after the calm.
    var sizes: [Size] = []
    /// Whether jobs, messages and payments commit their records with their effects, so that nothing excuses a repeat.
    var commitsRecords: Bool { self.isOnPostgres }
    var bookings: [Booking] = []
    /// The number of payments that each account has counted.
    var paid: [Int: Int] = [:]
    /// The times for which each job has committed a result.
    var results: [String: [Double]] = [:]
    /// The times for which a job was run again, and found its result.
    var repeatedRuns: [String: [Double]] = [:]
    /// The times for which a replica has logged that a job failed or timed out.
    var failedRuns: [String: Set<Double>] = [:]
    /// Those for which a replica has logged that a run was interrupted, as by the loss of its lock.
    var interruptedRuns: [String: Set<Double>] = [:]
    /// The last answer of `holdfast jobs` for each job: when it was asked, the open times, and how many it only counts.
    var openTimes: [String: (askedAt: Double, listed: Set<Double>, unlisted: Int)] = [:]
    var heartbeats: [Heartbeat] = []
    /// When each job committed the result for each of its times.
    var commits: [String: [Double: Double]] = [:]
    var episodes: [Episode] = []
    var rushes: [Rush] = []
    /// The jobs with many tasks, and their outcomes unless they have failed as a whole.
    var batches: [(call: Call, outcome: Shop.Batch?)] = []
    /// When each sale was committed.
    var sales: [Double] = []
    var lostLocks: [LostLock] = []
    /// The seconds in which a replica has logged that the feed has lost changes.
    var gapsOfFeed: [Double] = []
    var alerts: [(summary: String, time: Double)] = []

    /// The present time.
    static var now: Double { Date.now.timeIntervalSince1970 }

    func calls(begunDuring time: ClosedRange<Double>) -> [Call] {
        self.calls.filter { time.contains($0.time.lowerBound) }
    }

    func answersPerSecond(during time: ClosedRange<Double>) -> Double {
        Double(self.calls.count { time.contains($0.time.upperBound) && $0.outcome == .succeeded }) / time.length
    }

    /// Returns the store's work for a request in an episode, as a multiple of that in the calm.
    ///
    /// Each finished task of a job counts as a request. During a hang, PostgreSQL is measured by its statements: any open
    /// transaction keeps old versions of rows, which multiply the pages and cost little.
    func relativeWork(in episode: Episode) -> Double {
        func work(in period: Period) -> Double {
            let batches = self.batches.filter { period.time.contains($0.call.time.lowerBound) }
            let tasks = batches.compactMap(\.outcome?.finished).reduce(0, +)
            let ofPostgres = episode.pressures.hasHang ? period.statements : period.pages
            let total = period.commands > 0 ? period.commands : ofPostgres
            return Double(total) / Double(max(1, self.calls(begunDuring: period.time).count + tasks))
        }
        return work(in: episode.period) / work(in: self.calm)
    }
}

extension [Double] {
    /// Returns the value that a share of the values does not exceed, or 0 if there are none.
    func percentile(_ share: Double) -> Double { self.isEmpty ? 0 : self.sorted()[Int(share * Double(self.count - 1))] }
}

extension ClosedRange<Double> {
    var length: Double { self.upperBound - self.lowerBound }

    func extended(by seconds: Double) -> Self { self.lowerBound...(self.upperBound + seconds) }
}
