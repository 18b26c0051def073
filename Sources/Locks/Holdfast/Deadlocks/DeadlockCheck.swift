// SPDX-License-Identifier: Apache-2.0

import HoldfastCore
import Synchronization

extension Engine {
    /// Makes the checks for deadlocks until the task is cancelled.
    func detectDeadlocks() async {
        await withDiscardingTaskGroup { group in
            while await !self.deadlockEvent.wait().contains(.cancelled) {
                while let batch = self.state.withLock({ $0.dueChecks.beginNext() }) {
                    group.addTask {
                        var check = DeadlockCheck(of: batch.watches.filter { $0.beginCheck() }, in: self)
                        await check.run()
                        self.state.withLock { $0.dueChecks.end(batch) }
                        self.deadlockEvent.wake(.finished)
                    }
                }
            }
        }
    }
}

/// One check for related requests of a service that are due; a reading of the store serves all that it contains.
struct DeadlockCheck {
    /// The resources that a request depends on, in each store.
    private typealias Reading = [[ResourceStatus]]

    /// The largest number of steps from one store to another in a reading; longer chains do not occur in practice.
    private static let maximumCrossings = 16
    /// How many holders and waiters a reading can have without a rest after it, and the rest for each further one.
    private static let smallReading = 100
    private static let restPerEntry: Duration = .milliseconds(1)
    private static let longestRest: Duration = .seconds(1)

    private let engine: Engine
    private let watches: [DeadlockWatch]
    private let watchesByReference: [String: [DeadlockWatch]]
    private var seenRequests: Set<String> = []
    private var askedOwners: Set<OwnerID> = []

    init(of watches: [DeadlockWatch], in engine: Engine) {
        self.engine = engine
        self.watches = watches
        self.watchesByReference = Dictionary(grouping: watches, by: \.reference)
    }

    /// Runs the check; what a failed call hides, the next check can still find.
    mutating func run() async {
        await self.recordWaits()
        for watch in self.watches where !watch.hasEnded && !Task.isCancelled {
            guard !self.seenRequests.contains(watch.reference), self.askedOwners.insert(watch.suspect.owner).inserted
            else { continue }
            try? await self.check(from: watch.suspect)
        }
    }

    /// Makes all waits known before the first reading; a single one becomes known by its own reading.
    private func recordWaits() async {
        let waits = self.watches.map { Wait(owner: $0.suspect.owner, resource: $0.suspect.key.resource) }
        var unrecorded = Set(waits)
        guard unrecorded.count > 1 else { return }
        let missing = zip(self.watches, waits).filter { watch, wait in
            !watch.hasEnded && watch.needsRecord && unrecorded.remove(wait) != nil
        }
        for some in missing.map(\.1).chunked(by: DeadlockAgenda.width) where !Task.isCancelled {
            await withDiscardingTaskGroup { [store = self.engine.store] group in
                for wait in some { group.addTask { try? await store.recordWait(of: wait.owner, for: wait.resource) } }
            }
        }
    }

    private struct Wait: Hashable {
        let owner: OwnerID
        let resource: Resource
    }

    private mutating func check(from suspect: Suspect) async throws {
        let reading = try await self.read(from: suspect)
        let graph = WaitForGraph(stores: reading)
        let references = graph.nodes.map(\.waiter.reference)
        self.seenRequests.formUnion(references)
        // Where the reading ends at a holder, that one may wait inside this process.
        let grants = Set(reading.joined().flatMap(\.holders).compactMap(\.reference))
        self.engine.admitKeepers(of: grants.subtracting(graph.nodes.flatMap(\.waiter.holding)))

        let first = Deadlocks(in: graph)
        var second: Deadlocks?
        for watch in references.flatMap({ self.watchesByReference[$0] ?? [] }) where !watch.hasEnded {
            let isOverdue = watch.sees(first.withoutAges[watch.reference])
            guard let deadlock = first.ended(by: watch.reference, ignoringAges: isOverdue) else { continue }
            if second == nil { second = Deadlocks(in: WaitForGraph(stores: try await self.read(from: suspect))) }
            guard deadlock.isConfirmed(by: second?.ended(by: watch.reference, ignoringAges: isOverdue)) else {
                continue
            }
            watch.convict(in: deadlock)
        }

        let excess = reading.joined().reduce(-Self.smallReading) { $0 + $1.holders.count + $1.waiters.count }
        guard excess > 0 else { return }
        let rest = min(Self.restPerEntry * excess, Self.longestRest)
        let end = self.engine.state.withLock { $0.dueChecks.reserve(rest: rest, at: self.engine.now) }
        try await self.engine.clock.sleep(until: end.clockInstant, tolerance: nil)
    }

    /// Reads what a request waits for from this store, and from other stores that services of this process use.
    private func read(from suspect: Suspect) async throws -> Reading {
        var stores: [ObjectIdentifier: [ResourceStatus]] = [:]
        var asked: [ObjectIdentifier: Set<OwnerID>] = [:]
        var next = [(engine: self.engine, owner: suspect.owner, resource: suspect.key.resource)]
        var crossings = 0
        while let (engine, owner, resource) = next.popLast(), crossings <= Self.maximumCrossings {
            crossings += 1
            let key = engine.storeIdentity
            guard asked[key, default: []].insert(owner).inserted else { continue }
            let found = try await engine.store.waits(of: owner, for: resource)
            stores[key, default: []] += found
            let owners = found.flatMap { $0.holders.compactMap(\.owner) + $0.waiters.compactMap(\.owner) }
            for owner in Set(owners) {
                for wait in WaitRegistry.shared.waits(of: owner, outside: engine) {
                    next.append((wait.engine, owner, wait.resource))
                }
            }
        }
        return Array(stores.values)
    }
}

/// The deadlocks of one reading by the references of their requests, with both ways to choose a victim.
private struct Deadlocks {
    let withAges: [String: Deadlock]
    let withoutAges: [String: Deadlock]

    init(in graph: WaitForGraph) {
        self.withAges = graph.deadlocks(ignoringAges: false)
        self.withoutAges = graph.deadlocks(ignoringAges: true)
    }

    /// Returns the deadlock in which a request has to give up, if there is one.
    func ended(by reference: String, ignoringAges: Bool) -> Deadlock? {
        let deadlock = (ignoringAges ? self.withoutAges : self.withAges)[reference]
        return deadlock?.victim.waiter.reference == reference ? deadlock : nil
    }
}
