// SPDX-License-Identifier: Apache-2.0

import CacheTestSupport
import Foundation
import HoldfastTestSupport
import HoldfastTesting

/// The worker processes of a run, and their connections to the servers.
final class WorkerPool {
    /// A place for a worker; a killed worker is replaced by one with a new name.
    struct Slot {
        var order: Order
        let proxies: [FaultProxy]
        var child: ChildProcess?
        var starts = 0
    }

    static let size = 4

    private(set) var slots: [Slot] = []
    private let journal: Journal

    /// Starts the workers.
    init(_ order: Order, on deployment: any Deployment, journal: Journal) throws {
        self.journal = journal
        for number in 0..<Self.size {
            var slot = Slot(order: order, proxies: try deployment.ports.map { try FaultProxy(to: $0, isFramed: false) })
            let ports = slot.proxies.map(\.port)
            slot.order.url = deployment.url(through: ports)
            slot.order.shared.process = number
            if number < CacheWorkload.processes { slot.order.shared.tier = deployment.tier(through: ports) ?? "" }
            slot.order.seed &+= UInt64(number) << 32
            self.slots.append(slot)
            try self.start(number)
        }
    }

    func start(_ number: Int) throws {
        self.slots[number].starts += 1
        self.slots[number].order.name = "worker-\(number).\(self.slots[number].starts)"
        self.slots[number].order.seed &+= 1
        self.slots[number].child = try self.slots[number].order.startWorker()
    }

    func pause(_ number: Int) {
        self.journal.record(.paused, of: self.slots[number].order.name)
        self.slots[number].child?.pause()
    }

    func resume(_ number: Int) {
        self.journal.record(.resumed, of: self.slots[number].order.name)
        self.slots[number].child?.signal(SIGCONT)
    }

    /// Kills a worker.
    ///
    /// It is stopped first, so that the event comes after all of its own, and before the store notices its end.
    func kill(_ number: Int) {
        let slot = self.slots[number]
        slot.child?.pause()
        if slot.child?.hasExited == true { self.recordEnd(of: slot) }
        self.journal.record(.killed, of: slot.order.name)
        slot.child?.kill()
    }

    /// Lets a worker end its schedule, as at a graceful shutdown.
    func drain(_ number: Int) async throws {
        let order = self.slots[number].order
        guard order.workloads.contains(.schedule) else { return }
        try Data().write(to: URL(filePath: order.drainFile))
        try await wait(atMost: .seconds(10)) { access(order.drainFile, F_OK) != 0 }
    }

    /// Returns a worker that waits just before or after the commit of some work; `nil` if none gets there in time.
    func catchAtCommit(of work: String) async throws -> Int? {
        func caught() -> Int? { self.slots.firstIndex { access($0.order.commitFile(of: $0.order.name), F_OK) == 0 } }
        let file = self.slots[0].order.commitFile(of: work)
        try Data().write(to: URL(filePath: file))
        try await wait(atMost: .seconds(2)) { caught() != nil }
        unlink(file)
        return caught()
    }

    /// Tells the workers to end, and waits for that.
    func stop() async throws {
        try Data().write(to: URL(filePath: self.slots[0].order.stopFile))
        try await wait(atMost: Order.liveBound + .seconds(10)) { self.slots.allSatisfy { $0.child?.hasExited ?? true } }
        for slot in self.slots {
            if slot.child?.report.hasPrefix("it ended with exit code 0") == false { self.recordEnd(of: slot) }
            slot.child?.kill()
        }
    }

    private func recordEnd(of slot: Slot) {
        self.journal.record(.failed("a worker has not ended as told: \(slot.child?.report ?? "")"), of: slot.order.name)
    }
}
