// SPDX-License-Identifier: Apache-2.0

public import HoldfastCore

/// A party's stay inside a barrier, from ``Barrier/enter(waitingAtMost:)`` to ``leave(waitingAtMost:)``.
///
/// Its leases are renewed in the background. If the pass is destroyed before the party has left, the party counts as
/// gone when the leases expire.
public final class BarrierPass: Sendable {
    private let hold: Lease
    private let passMarker: Lease
    private let locks: LockService

    init(hold: Lease, passMarker: Lease, on locks: LockService) {
        self.hold = hold
        self.passMarker = passMarker
        self.locks = locks
    }

    var leases: [Lease] { [self.hold, self.passMarker] }

    /// The name of the round, which is the same for all its parties.
    public var round: String { self.hold.owner.label ?? "" }

    /// Throws an error if the other parties may no longer count on this party being inside.
    ///
    /// Makes no round trip.
    ///
    /// - Throws: ``LockError`` with code ``LockError/Code/lost`` when a lease of this party was lost, or the party
    ///   has left.
    public func checkValid() throws(LockError) {
        try self.hold.checkValid()
        try self.passMarker.checkValid()
    }

    /// Leaves the barrier and waits until all parties have left.
    ///
    /// Takes two round trips and one for each poll. If the call throws, this party has left and holds nothing.
    ///
    /// - Parameter waitingAtMost: The longest time to wait for the others, or `nil` for no limit.
    /// - Throws: ``LockError`` with code ``LockError/Code/timeout`` when other parties are still inside, with code
    ///   ``LockError/Code/lost`` when this party's lease was lost before, or with another code when the store fails; or
    ///   `CancellationError`.
    public func leave(waitingAtMost: Duration? = nil) async throws {
        do {
            try self.checkValid()
            let polling = try Polling(for: waitingAtMost, in: self.locks.engine)
            if await self.hold.release() == .alreadyLost { throw self.locks.engine.lossError(of: self.hold.core) }
            let isEmpty = try await polling.wait {
                try self.passMarker.checkValid()
                let rounds = try await Self.rounds(of: self.hold.resource, self.locks)
                return rounds.contains(self.round) ? nil : true
            }
            guard isEmpty == true else {
                throw LockError(.timeout, "not all parties have left \(self.hold.resource) in time")
            }
            await self.passMarker.release()
        } catch {
            await self.abandon()
            throw error
        }
    }

    /// Leaves the barrier without waiting for the others.
    ///
    /// Takes one or two round trips and is completed even if the task is cancelled. A second call does nothing.
    public func abandon() async { await self.leases.release() }

    /// Waits until the other parties have their markers, so that they no longer need this one to see the round complete.
    ///
    /// The end of the wait limit is no error, because all have arrived. If the call throws, this party has left.
    func awaitOthers(within polling: Polling) async throws {
        do {
            _ = try await polling.wait {
                try self.checkValid()
                let parties = try await Self.rounds(of: self.hold.resource, self.locks).count { $0 == self.round }
                let markers = try await Self.rounds(of: self.passMarker.resource, self.locks).count { $0 == self.round }
                return markers >= parties ? true : nil
            }
        } catch {
            await self.abandon()
            throw error
        }
    }

    /// Returns the round of each holder of a resource, the holder with the longest hold first.
    static func rounds(of resource: Resource, _ locks: LockService) async throws -> [String] {
        try await locks.holders(of: resource).compactMap { $0.isAccepting ? nil : $0.owner?.label }
    }
}
