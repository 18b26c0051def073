// SPDX-License-Identifier: Apache-2.0

import CacheTestSupport
import Foundation
import HoldfastTestSupport
import HoldfastTesting

/// Causes one fault after another, and records what each allows the store to do.
struct FaultInjector {
    private enum Fault {
        case kill(count: Int)
        case killAtCommit(of: String)
        case pause(count: Int)
        case killInWrite
        case deployment
        case network(Network)
        case servers(ServerFault)
    }

    /// What happens between one worker and the servers.
    private enum Network: String, CaseIterable {
        case refused = "connections are refused"
        case held = "messages are held back"
        case deaf = "replies are lost"
        case slow = "messages are slow"
    }

    private static let doomPoll: Duration = .milliseconds(5)

    private(set) var count = 0
    /// The times of failovers, on the clock of the cache.
    private(set) var failovers: [ClosedRange<Duration>] = []
    private let kind: StoreKind
    private let deployment: any Deployment
    private let workers: WorkerPool
    private let journal: Journal
    private var generator: SeededGenerator

    init(_ kind: StoreKind, deployment: any Deployment, workers: WorkerPool, journal: Journal, seed: UInt64) {
        (self.kind, self.deployment, self.workers, self.journal) = (kind, deployment, workers, journal)
        self.generator = SeededGenerator(seed: seed)
    }

    private var cache: WorkerOrder { self.workers.slots[0].order.shared }

    private var writesThrough: Bool {
        self.cache.plan.writing == .through && self.workers.slots[0].order.workloads.contains(.cache)
            && self.deployment.tier(through: self.deployment.ports) != nil
    }

    private var allFaults: [Fault] {
        [.kill(count: 1), .kill(count: 2), .pause(count: 1), .pause(count: 2), .deployment]
            + (self.deployment.ports.isEmpty ? [] : Network.allCases.map(Fault.network))
            + self.deployment.faults.map(Fault.servers)
            + Array(repeating: .killInWrite, count: self.writesThrough ? 3 : 0)
    }

    /// Makes a worker stop in its next write-through, and returns whether it has within a few seconds.
    private func catchInWrite(_ number: Int) async throws -> Bool {
        let file = self.cache.doomFile(of: number)
        try Data().write(to: URL(filePath: file))
        let end = ContinuousClock.now + .seconds(3)
        while .now < end, FileManager.default.fileExists(atPath: file) { try await Task.sleep(for: Self.doomPoll) }
        return unlink(file) != 0
    }

    /// Causes faults until a time; each kind has its turn before one is repeated.
    mutating func run(until end: ContinuousClock.Instant, onlyRestarts: Bool) async throws {
        let all = onlyRestarts ? self.deployment.faults.filter(\.isRestart).map(Fault.servers) : self.allFaults
        guard !all.isEmpty else { return }
        let commits = self.deployment is PostgresDeployment && self.workers.slots[0].order.workloads.contains(.commit)
        let killsAtCommits = commits && !onlyRestarts ? CommitWork.kinds.map(Fault.killAtCommit) : []
        var next: [Fault] = []
        var (masters, settled) = (try await self.deployment.settle(), ContinuousClock.now)
        while .now < end {
            try await Task.sleep(for: self.generator.duration(in: .seconds(1) ... .seconds(2.5)))
            if next.isEmpty { next = (all + killsAtCommits).shuffled(using: &self.generator) }
            let start = ContinuousClock.now
            let loss = try await self.cause(next.removeLast())
            let present = try await self.deployment.settle()
            if let loss {
                self.record(loss, since: start)
            } else if present != masters {
                // A busy machine causes failovers too.
                self.record(.recentWrites, since: settled)
            }
            (masters, settled) = (present, .now)
        }
    }

    private mutating func cause(_ fault: Fault) async throws -> ServerFault.Loss? {
        self.count += 1
        // Shorter and longer than a timeout, a lease and a session.
        let duration = self.generator.duration(in: .seconds(0.5) ... .seconds(4))
        let choice = Int.random(in: 0..<5040, using: &self.generator)
        let victims = Array(self.workers.slots.indices).shuffled(using: &self.generator)
        let start = self.cache.now
        switch fault {
        case .kill(let count):
            self.journal.record(.fault("workers \(victims.prefix(count)) are killed"))
            for number in victims.prefix(count) { self.workers.kill(number) }
            try await Task.sleep(for: duration / 4)
            for number in victims.prefix(count) { try self.workers.start(number) }
            try await Task.sleep(for: .milliseconds(500))
            for number in victims.prefix(count) { self.record([.killed], of: number, since: start) }
        case .killAtCommit(let work):
            guard let number = try await self.workers.catchAtCommit(of: work) else { break }
            self.journal.record(.fault("worker \(number) is killed at the commit of a \(work)"))
            self.workers.kill(number)
            try self.workers.start(number)
            try await Task.sleep(for: .milliseconds(500))
            self.record([.killed], of: number, since: start)
        case .killInWrite:
            guard try await self.catchInWrite(victims[0]) else { break }
            let death = self.cache.now
            self.journal.record(.fault("worker \(victims[0]) is killed in a write-through"))
            self.workers.kill(victims[0])
            try self.workers.start(victims[0])
            try await Task.sleep(for: .milliseconds(500))
            self.record([.killed], of: victims[0], since: max(start, death - Self.doomPoll * 2))
        case .deployment:
            self.journal.record(.fault("workers \(victims) are replaced in turn"))
            for number in victims {
                try await self.workers.drain(number)
                self.workers.kill(number)
                try self.workers.start(number)
                try await Task.sleep(for: .milliseconds(500))
                self.record([.killed], of: number, since: start)
            }
        case .pause(let count):
            self.journal.record(.fault("workers \(victims.prefix(count)) are paused"))
            for number in victims.prefix(count) { self.workers.pause(number) }
            try await Task.sleep(for: Worker.lease + duration / 2)
            for number in victims.prefix(count) {
                self.workers.resume(number)
                // A process that is stopped within a transaction of SQLite blocks all others.
                self.record([.tierDown, .busDown], of: self.kind == .sqlite ? nil : number, since: start)
            }
        case .network(let network):
            self.journal.record(.fault("worker \(victims[0]): \(network.rawValue)"))
            try await self.disturb(self.workers.slots[victims[0]].proxies, by: network, for: duration)
            self.record([.tierDown, .busDown], of: victims[0], since: start)
        case .servers(let fault):
            self.journal.record(.fault(fault.name))
            try await fault.cause(duration, choice)
            _ = try await self.deployment.settle()
            self.record([.tierDown, .busDown], of: nil, since: start)
            return fault.loss
        }
        return nil
    }

    private func disturb(_ proxies: [FaultProxy], by network: Network, for duration: Duration) async throws {
        for proxy in proxies {
            switch network {
            case .refused: proxy.refuse()
            case .held: proxy.hold()
            case .deaf: proxy.dropReplies()
            case .slow: proxy.slow(by: .milliseconds(20) ... .milliseconds(400), losing: 0.1)
            }
        }
        try await Task.sleep(for: duration)
        for proxy in proxies {
            // TCP does not go on after a gap.
            if network == .deaf {
                proxy.refuse()
                proxy.cut()
            }
            proxy.pass()
        }
    }

    private mutating func record(_ loss: ServerFault.Loss, since start: ContinuousClock.Instant) {
        self.journal.record(.lostData(since: start, includingGrants: loss != .records))
        guard loss == .recentWrites else { return }
        let since = self.cache.now - (.now - start)
        self.failovers.append(since...self.cache.now)
        self.record([.tierDown, .busDown], of: nil, since: since)
    }

    private func record(_ faults: [CacheHistoryEvent.Fault], of process: Int?, since start: Duration) {
        for fault in faults {
            self.cache.record(CacheHistoryEvent(.fault(fault), process: process, time: start...self.cache.now))
        }
    }
}
