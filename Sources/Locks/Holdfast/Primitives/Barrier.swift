// SPDX-License-Identifier: Apache-2.0

public import HoldfastCore

/// A barrier at which a fixed number of parties wait for each other, before and after their work.
///
/// ```swift
/// let barrier = try Barrier("rebuild/step-2", parties: 3, on: locks)
/// try await barrier.withBarrier { _ in try await step() }
/// ```
///
/// This is a double barrier as in the recipes of ZooKeeper: no party starts before all have arrived, and no party
/// returns before all are done. It can be reused immediately, because each meeting is a round with its own name. A
/// party that returns early joins the next round and does not disturb the parties that are still leaving.
///
/// A round fails for all its parties if one of them fails: if its work throws, it is cancelled, reaches its wait limit,
/// loses its lease or dies. The others learn that when they leave.
///
/// Each party holds a lease. A party that dies or is cancelled while it waits for the others has not arrived. The death
/// of a party that works is noticed when its lease expires. A party starts only when the others have seen the round
/// complete, so work that fails at once leaves nobody behind.
///
/// The store does not signal arrivals and departures, so the parties poll: first after 10 ms, then with growing pauses
/// of up to 250 ms. Parties do not start at exactly the same moment. Additional parties beyond ``parties`` wait for a
/// round of their own.
///
/// In addition to its own name, a barrier uses the names `<name>/turn` and `<name>/passed`.
public final class Barrier: Sendable {
    /// The largest number of parties.
    ///
    /// Each party reads the holds of all others several times a second.
    public static let maximumParties = 1000
    /// How long a party that dies while it arrives delays the parties behind it.
    public static let turnLease: Duration = .seconds(5)

    /// The name of the barrier.
    public let resource: Resource
    /// The number of parties in a round.
    public let parties: Int
    let locks: LockService
    let lease: Duration?
    /// An exclusive lock that a party holds while it determines its round.
    private let entry: Resource
    /// A shared lock with the markers of ``BarrierPass``: that a party has seen its round complete, or has finished.
    let passed: Resource

    /// Creates a description of a barrier.
    ///
    /// Nothing is sent.
    ///
    /// - Parameters:
    ///   - resource: The name of the barrier. Two names that are up to 7 bytes longer are derived from it.
    ///   - parties: The number of parties in a round, 1 to ``maximumParties``. All parties must use the same number.
    ///   - locks: The service that keeps the barrier.
    ///   - lease: How long a party stays in its round after it died; `nil` for the configured lease.
    /// - Throws: ``LockError`` with code ``LockError/Code/invalidArgument`` when the number is out of range, or with
    ///   code ``LockError/Code/invalidResource`` when the name is too long.
    public init(
        _ resource: Resource,
        parties: Int,
        on locks: LockService,
        lease: Duration? = nil
    ) throws(LockError) {
        guard (1...Self.maximumParties).contains(parties) else {
            throw LockError(.invalidArgument, "a barrier must have 1 to \(Self.maximumParties) parties, not \(parties)")
        }
        self.resource = resource
        self.parties = parties
        self.locks = locks
        self.lease = lease
        self.entry = try Resource(resource.name + "/turn")
        self.passed = try Resource(resource.name + "/passed")
    }

    /// Waits until all parties have arrived, runs work, and waits until all parties have finished theirs.
    ///
    /// If the work throws or the task is cancelled, this party leaves without waiting for the others, whose calls then
    /// throw too. If this party's lease is lost, the work is cancelled.
    ///
    /// - Parameters:
    ///   - waitingAtMost: The longest time to wait for the others to arrive, and again for them to leave; `nil` for
    ///     no limit.
    ///   - work: The work to run when all parties have arrived.
    /// - Returns: The result of the work.
    /// - Throws: The error of the work, or the errors of ``enter(waitingAtMost:)`` and
    ///   ``BarrierPass/leave(waitingAtMost:)``.
    public func withBarrier<Result: Sendable>(
        waitingAtMost: Duration? = nil,
        _ work: @escaping @Sendable (BarrierPass) async throws -> Result
    ) async throws -> Result {
        let pass = try await self.enter(waitingAtMost: waitingAtMost)
        do {
            let outcome = WorkResult<Result>()
            try await self.locks.engine.supervise(pass.leases) { outcome.put(try await work(pass)) }
            let result = outcome.take()
            try await pass.leave(waitingAtMost: waitingAtMost)
            return result
        } catch {
            let lost = pass.leases.first { $0.core.loss != nil }
            await pass.abandon()
            if error is CancellationError, !Task.isCancelled, let lost {
                throw self.locks.engine.lossError(of: lost.core)
            }
            throw error
        }
    }

    /// Waits until all parties have arrived.
    ///
    /// The last party to arrive takes six round trips. Each party takes two for each poll. If the call throws,
    /// this party has not arrived and holds nothing.
    ///
    /// - Parameter waitingAtMost: The longest time to wait for the others, or `nil` for no limit.
    /// - Returns: The pass with which this party leaves.
    /// - Throws: ``LockError`` with code ``LockError/Code/timeout``, with code ``LockError/Code/lost`` when this
    ///   party's lease was lost while it waited, or with another code when the store fails; or `CancellationError`.
    public func enter(waitingAtMost: Duration? = nil) async throws -> BarrierPass {
        let polling = try Polling(for: waitingAtMost, in: self.locks.engine)
        var hold = try await self.come(within: polling)
        do {
            while true {
                switch try await polling.wait({ try await self.verdict(on: hold) }) {
                case .complete:
                    let passMarker = try await self.takeMarker(labelled: hold.owner.label)
                    let pass = BarrierPass(of: self, hold: hold, passMarker: passMarker)
                    try await pass.awaitOthers(within: polling)
                    return pass
                case .elsewhere:
                    await hold.release()
                    hold = try await self.come(within: polling)
                case nil:
                    throw LockError(.timeout, "fewer than \(self.parties) parties arrived at \(self.resource) in time")
                }
            }
        } catch {
            await hold.release()
            throw error
        }
    }

    /// Returns how many parties have arrived in the round that is currently filling.
    ///
    /// Takes two round trips. The number can be outdated by the time it is returned.
    ///
    /// - Returns: The number of parties. It is also 0 when a round is complete and no party waits for the next one.
    /// - Throws: ``LockError`` when the store fails.
    public func waiting() async throws -> Int { try await self.rounds().first(where: self.isOpen)?.count ?? 0 }

    /// Takes a marker, which is a shared hold of ``passed``.
    func takeMarker(labelled label: String?) async throws -> Lease {
        try await self.locks.acquireForNewOwner(
            AcquireCall(resource: self.passed, mode: .shared, options: LockOptions(lease: self.lease, label: label)),
            serial: OwnerID.reportingParty(serial: self.locks.engine.identifiers.serial())
        )
    }

    /// Returns the owners of the holds or markers, the oldest first; the label of each names its round.
    func owners(of resource: Resource) async throws -> [OwnerID] {
        try await self.locks.holders(of: resource).compactMap { $0.isAccepting ? nil : $0.owner }
    }

    // MARK: - Rounds

    /// A round, as derived from the holds of its parties.
    private struct Round {
        let name: String
        var count: Int
        /// Whether a party has seen that all parties had arrived.
        let hasPassed: Bool
    }

    /// The state of a party that waits for its round.
    private enum Verdict {
        case complete
        /// An older round has a free slot.
        ///
        /// The party has to move there, because its own round might never fill up.
        case elsewhere
    }

    private func isOpen(_ round: Round) -> Bool { !round.hasPassed && round.count < self.parties }

    /// Joins the oldest round with a free slot, or starts a new round.
    ///
    /// Only one party does this at a time, so that two parties cannot take the same last slot.
    private func come(within polling: Polling) async throws -> Lease {
        let entryLock = try await self.locks.acquireForNewOwner(
            AcquireCall(
                resource: self.entry,
                options: LockOptions(waitLimit: polling.remaining, lease: Self.turnLease)
            )
        )
        do {
            let round =
                try await self.rounds().first(where: self.isOpen)?.name
                ?? Hex.text(of: self.locks.engine.identifiers.word())
            let hold = try await self.locks.acquireForNewOwner(
                AcquireCall(
                    resource: self.resource,
                    mode: .shared,
                    options: LockOptions(waitLimit: polling.remaining, lease: self.lease, label: round)
                )
            )
            guard entryLock.core.isValid(at: self.locks.engine.now) else {
                await hold.release()
                throw self.locks.engine.lossError(of: entryLock.core)
            }
            await entryLock.release()
            return hold
        } catch {
            await entryLock.release()
            throw error
        }
    }

    private func verdict(on hold: Lease) async throws -> Verdict? {
        try hold.checkValid()
        let rounds = try await self.rounds()
        guard let own = rounds.first(where: { $0.name == hold.owner.label }) else { return nil }
        if own.hasPassed || own.count >= self.parties { return .complete }
        return rounds.first(where: self.isOpen)?.name == own.name ? nil : .elsewhere
    }

    /// Returns the rounds that have parties, the oldest first.
    ///
    /// The parties are read before the markers in ``passed``. A party takes its marker before it leaves, so a round
    /// that has become smaller is always seen as passed.
    private func rounds() async throws -> [Round] {
        let names = try await self.owners(of: self.resource).compactMap(\.label)
        let passed = Set(try await self.owners(of: self.passed).compactMap(\.label))
        var rounds: [Round] = []
        for name in names {
            if let index = rounds.firstIndex(where: { $0.name == name }) {
                rounds[index].count += 1
            } else {
                rounds.append(Round(name: name, count: 1, hasPassed: passed.contains(name)))
            }
        }
        return rounds
    }
}
