// SPDX-License-Identifier: Apache-2.0

public import HoldfastCore

/// A party's stay inside a barrier, from ``Barrier/enter(waitingAtMost:)`` to ``leave(waitingAtMost:)``.
///
/// Its leases are renewed in the background. If the pass is destroyed before the party has left, the round fails when
/// the leases expire.
public final class BarrierPass: Sendable {
    /// How long a party keeps its finish marker for the others to count, even after its wait limit or a cancellation.
    private static let shortestHandOver: Duration = .seconds(2)

    private let barrier: Barrier
    /// Held until the work of the party has ended.
    private let hold: Lease
    /// Held until the party knows how the round has ended.
    private let passMarker: Lease

    init(of barrier: Barrier, hold: Lease, passMarker: Lease) {
        self.barrier = barrier
        self.hold = hold
        self.passMarker = passMarker
    }

    var leases: [Lease] { [self.hold, self.passMarker] }
    private var engine: Engine { self.barrier.locks.engine }
    /// The label of the marker that a party holds from the end of its work until all have counted it.
    private var finishLabel: String { self.round + " finished" }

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

    /// Reports that this party has finished its work, and waits until all parties have.
    ///
    /// Takes eight round trips and one for each further poll. If the call throws, this party has left and holds nothing,
    /// and the round fails for the parties that are still inside.
    ///
    /// - Parameter waitingAtMost: The longest time to wait for the others, or `nil` for no limit.
    /// - Throws: ``LockError`` with code ``LockError/Code/lost`` when another party has failed or died, or this party's
    ///   lease was lost; with code ``LockError/Code/timeout`` when other parties are still inside; or with another code
    ///   when the store fails; or `CancellationError`.
    public func leave(waitingAtMost: Duration? = nil) async throws {
        var finishMarker: Lease?
        do {
            try self.checkValid()
            let polling = try Polling(for: waitingAtMost, in: self.engine)
            finishMarker = try await self.barrier.takeMarker(labelled: self.finishLabel)
            try await self.awaitAllFinished(within: polling)
            await self.passMarker.release()
            if await !self.awaitAllCounted(within: polling) {
                // A party that is paused must still find the marker, for as long as its own lease can last.
                try? await finishMarker?.release(after: self.barrier.lease ?? self.barrier.locks.defaultLease)
            }
            await finishMarker?.release()
        } catch {
            await finishMarker?.release()
            await self.abandon()
            throw error
        }
    }

    /// Leaves the barrier without having finished, so that the round fails for the others.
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
                let parties = try await self.count(self.round, in: self.barrier.resource)
                return try await self.count(self.round, in: self.barrier.passed) >= parties ? true : nil
            }
        } catch {
            await self.abandon()
            throw error
        }
    }

    /// Releases the hold, waits until no party works, and throws unless each one has a finish marker.
    private func awaitAllFinished(within polling: Polling) async throws {
        // A party of 0.7 takes no finish marker. Unless it fails, it keeps its pass marker while this party has its hold.
        let unreported = try await polling.wait {
            try await self.barrier.owners(of: self.barrier.passed).count {
                $0.label == self.round && !$0.isReportingParty
            }
        }
        if await self.hold.release() == .alreadyLost { throw self.engine.lossError(of: self.hold.core) }
        let reported = try await polling.wait { () -> Int? in
            try self.passMarker.checkValid()
            guard try await self.count(self.round, in: self.barrier.resource) == 0 else { return nil }
            return try await self.count(self.finishLabel, in: self.barrier.passed)
        }
        guard let reported, let unreported else {
            throw LockError(.timeout, "not all parties have left \(self.barrier.resource) in time")
        }
        guard reported + unreported >= self.barrier.parties else {
            throw LockError(.lost, "a party of \(self.barrier.resource) has failed or died, so its round has failed")
        }
    }

    /// Waits until the others have counted the finish markers too, which they show by releasing their pass markers.
    ///
    /// The round has succeeded, so nothing that ends this wait is an error of this party.
    ///
    /// - Returns: Whether they have.
    private func awaitAllCounted(within polling: Polling) async -> Bool {
        @Sendable func wait(atMost limit: Duration?) async -> Bool {
            let isCounted = try? await Polling(for: limit, in: self.engine).wait {
                try await self.count(self.round, in: self.barrier.passed) == 0 ? true : nil
            }
            return isCounted ?? false
        }
        let isCounted = await wait(atMost: polling.remaining.map { max($0, Self.shortestHandOver) })
        guard !isCounted, Task.isCancelled else { return isCounted }
        _ = await self.barrier.locks.runUncancelled { _ = await wait(atMost: Self.shortestHandOver) }
        return true
    }

    private func count(_ label: String, in resource: Resource) async throws -> Int {
        try await self.barrier.owners(of: resource).count { $0.label == label }
    }
}
