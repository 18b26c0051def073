// SPDX-License-Identifier: Apache-2.0

import Holdfast
import HoldfastCore
import HoldfastTestSupport
import HoldfastTesting
import Synchronization

/// A random deadlock between services, with other work around it, in virtual time.
struct PlantedCycle: Sendable {
    /// How a task holds its own lock, and how the task before it in the cycle asks for that lock.
    enum Link: CaseIterable {
        case writers, updaters, writerBehindReader, readerBehindWriter, upgrade

        var held: LockMode {
            switch self {
            case .writers, .readerBehindWriter: .exclusive
            case .updaters: .update
            case .writerBehindReader, .upgrade: .shared
            }
        }

        var wanted: LockMode {
            switch self {
            case .writers, .writerBehindReader: .exclusive
            case .updaters, .upgrade: .update
            case .readerBehindWriter: .shared
            }
        }
    }

    /// A request that was told `deadlock`.
    struct Victim: Sendable {
        let isInCycle: Bool
        /// The time since the cycle was closed.
        let delay: Duration
    }

    /// When the cycle is closed, and when the work around it ends.
    private static let closing: Duration = .seconds(1)
    private static let end: Duration = .seconds(6)

    let seed: UInt64
    let keepsOrder: Bool
    let links: [Link]
    /// Whether each service reads under the locks of the cycle, ten times a second.
    let hasReaders: Bool
    /// How many other requests hold a lock while they wait for one that is busy.
    let bystanders: Int
    /// How long each call of a deadlock check takes.
    let roundTrip: Duration

    init(seed: UInt64, keepsOrder: Bool) {
        var generator = SeededGenerator(seed: seed)
        self.seed = seed
        self.keepsOrder = keepsOrder
        // A store without order lets readers pass a waiting updater, which must not look like progress.
        let kinds = generator.chance(0.3) ? [.updaters] : Link.allCases
        self.links = (0..<Int.random(in: 2...3, using: &generator)).compactMap { _ in
            kinds.randomElement(using: &generator)
        }
        self.hasReaders = generator.chance(0.7)
        self.bystanders = generator.chance(0.2) ? 150 : 0
        self.roundTrip = generator.duration(in: .milliseconds(20) ... .milliseconds(100))
    }

    /// Returns who was told `deadlock`.
    func run() throws -> [Victim] {
        let victims = Collector<Victim>()
        try Bench.run(seed: self.seed) { bench in
            bench.store.script.withLock { script in
                script.keepsOrder = self.keepsOrder
                script.beforeWaits = { try await bench.sleep(self.roundTrip) }
            }
            let services = try self.links.map { _ in try bench.neighbour() }
            let closing = bench.clock.now + Self.closing
            try await withThrowingTaskGroup(of: Void.self) { running in
                for service in services { running.addTask { try await service.locks.run() } }
                try await withThrowingDiscardingTaskGroup { group in
                    func start(isInCycle: Bool = false, _ work: @escaping @Sendable () async throws -> Void) {
                        group.addTask {
                            do { try await work() } catch let error as LockError where error.code == .deadlock {
                                victims.append(Victim(isInCycle: isInCycle, delay: bench.clock.now - closing))
                            }
                        }
                    }
                    for (number, service) in services.enumerated() {
                        start(isInCycle: true) { try await self.takePart(as: number, in: service) }
                        for lock in self.links.indices where self.hasReaders {
                            start { try await self.read(Self.name(of: lock), in: service) }
                        }
                    }
                    for number in 0..<self.bystanders {
                        start {
                            try await services[1].locks.withLock("busy/\(number)") { _ in
                                try await bench.sleep(Self.end)
                            }
                        }
                        start { try await self.standBy(as: number, in: services[0]) }
                    }
                }
                running.cancelAll()
            }
        }
        return victims.values
    }

    private static func name(of number: Int) -> Resource { "cycle/\(number)" }

    private func takePart(as number: Int, in service: Bench) async throws {
        let next = (number + 1) % self.links.count
        try await service.locks.withLock(Self.name(of: number), mode: self.links[number].held) { _ in
            // The first task, whose service has the bystanders, waits last.
            try await service.sleep(Self.closing - .milliseconds(10 * number))
            try await service.locks.withLock(Self.name(of: next), mode: self.links[next].wanted) { lease in
                if self.links[next] == .upgrade { try await lease.upgrade() }
            }
        }
    }

    private func read(_ name: Resource, in service: Bench) async throws {
        let end = service.clock.now + Self.end
        while service.clock.now < end {
            try await service.sleep(.milliseconds(100))
            try await service.locks.withLock(name, mode: .shared) { _ in }
        }
    }

    private func standBy(as number: Int, in service: Bench) async throws {
        try await service.locks.withLock("own/\(number)") { _ in
            try await service.sleep(Self.closing / 2)
            try await service.locks.withLock("busy/\(number)") { _ in }
        }
    }
}
