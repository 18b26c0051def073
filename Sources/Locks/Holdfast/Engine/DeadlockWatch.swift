// SPDX-License-Identifier: Apache-2.0

import HoldfastCore

/// The schedule of deadlock checks for one waiting request.
struct DeadlockWatch {
    typealias Instant = Engine.Instant

    /// The time of the next check, or `nil` for none.
    private(set) var next: Instant?
    /// The deadlock that was reported last, so that each is reported once.
    private(set) var reported: Deadlock?
    /// The cycle that the last check found, and from when the ages of its requests are ignored.
    private var lastCycle: (cycle: Deadlock, overdueAt: Instant)?
    private var pause: Duration
    private var ticket: WaitRegistry.Ticket?

    /// Creates a schedule for a request that starts to wait now.
    ///
    /// - Parameters:
    ///   - holding: The grants that the owner holds meanwhile. An owner that holds nothing cannot be part of a
    ///     deadlock.
    ///   - engine: The engine in which the request waits.
    init(holding: [String], in engine: Engine) {
        self.pause = engine.configuration.deadlocks.delay ?? .zero
        let isWatched = self.pause > .zero && !holding.isEmpty && engine.capabilities.showsWaits
        self.next = isWatched ? engine.now.advanced(by: self.pause) : nil
    }

    /// Returns whether a check is due.
    func isDue(at now: Instant) -> Bool { self.next.map { $0 <= now } ?? false }

    /// Registers the request for the other services of this process, and schedules the next check.
    mutating func begin(_ suspect: Suspect, of engine: Engine) {
        if self.ticket == nil { self.ticket = WaitRegistry.shared.enter(suspect, of: engine) }
        self.pause = min(self.pause * 2, max(self.pause, DeadlockPolicy.maximumPause))
        self.next = engine.now.advanced(by: self.pause)
    }

    /// How long a slow process may take for the check that makes it give up.
    private static let checkAllowance: Duration = .seconds(2)

    /// Records the cycle that a check found without regard to ages.
    ///
    /// - Returns: Whether the request that should give up because of its age has had enough time and did not. This
    ///   happens when two stores, or two readings of one store, disagree about which request is the youngest.
    mutating func sees(_ cycle: Deadlock?, in engine: Engine) -> Bool {
        guard let cycle else {
            self.lastCycle = nil
            return false
        }
        if let last = self.lastCycle, cycle.isConfirmed(by: last.cycle) { return engine.now >= last.overdueAt }
        // A store may show a wait only from its first check on, so the youngest request may not have seen the cycle yet.
        // Pauses double, so its next check is no further away than its age and the first delay.
        let candidates = cycle.cycle.map(\.from.waiter).filter { $0.priority == cycle.victim.waiter.priority }
        let age = candidates.compactMap(\.waitingFor).min() ?? .zero
        let pause = min(age, DeadlockPolicy.maximumPause) + (engine.configuration.deadlocks.delay ?? .zero)
        self.lastCycle = (cycle, engine.now.advanced(by: pause + Self.checkAllowance))
        return false
    }

    /// Selects the request as the one that gives up, unless another request of the cycle was selected before.
    func claim(_ deadlock: Deadlock, in engine: Engine) -> Bool {
        self.ticket.map { WaitRegistry.shared.claim(deadlock, in: engine, with: $0) } ?? false
    }

    /// Records a deadlock.
    ///
    /// - Returns: Whether it differs from the previous one.
    mutating func report(_ deadlock: Deadlock) -> Bool {
        defer { self.reported = deadlock }
        return !deadlock.isConfirmed(by: self.reported)
    }

    /// Ends the checks, because the request no longer waits.
    mutating func end() {
        if let ticket = self.ticket { WaitRegistry.shared.leave(ticket) }
        self.ticket = nil
        self.next = nil
    }
}

/// A waiting request that may be part of a deadlock.
struct Suspect: Sendable {
    /// The reference of the request.
    let reference: String
    /// The owner of the request.
    let owner: OwnerID
    /// The requested resource.
    let resource: Resource
}

extension Suspect {
    /// Creates a suspect from a request that waits in the store.
    init(_ request: LockRequest) {
        self.init(reference: request.id.reference, owner: request.owner, resource: request.resource)
    }
}
