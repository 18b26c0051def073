// SPDX-License-Identifier: Apache-2.0

import Holdfast
import HoldfastConsole
import HoldfastCore
import HoldfastSystem
import HoldfastViews
import Synchronization

/// The hold of an outer `holdfast run` that this one has entered.
///
/// The outer process reports its deadlines and its end over a socket (see ``NestedRuns``). If it has no socket that this
/// process can reach, the store is polled instead.
final class OuterRun: Sendable {
    /// The outer command is over, so its grant cannot be entered and does not belong to this process' owner any more.
    struct Ended: Error {
        let reference: String?
    }

    let resource: Resource
    let holder: Holder
    private let connection: (socket: MessageSocket, numbers: AsyncStream<Int64>)?
    private let deadline = Atomic<Int64>(.max)

    private static let pollInterval: Duration = .milliseconds(50)

    /// Enters the hold.
    ///
    /// - Throws: ``Ended``, `LockError` or `CancellationError`.
    init(_ holder: Holder, of resource: Resource, on service: LockService) async throws {
        self.resource = resource
        self.holder = holder
        self.connection = holder.owner.flatMap { MessageSocket.connect(to: NestedRuns.address(of: $0)) }
        var killAt: Int64?
        if let connection = self.connection {
            killAt = await connection.numbers.first { _ in true }
        } else if let process = holder.owner?.process, !process.isDetached, !LocalProcess.hasEnded(process) {
            killAt = try await self.poll(service)
            // A process closes its socket just before it ends.
            if LocalProcess.hasEnded(process) { killAt = nil }
        }
        guard let killAt, killAt > 0 else {
            self.leave()
            try Task.checkCancellation()
            throw Ended(reference: holder.reference)
        }
        self.deadline.store(killAt, ordering: .relaxed)
    }

    deinit { self.leave() }

    /// Checks that the outer command still runs, although only its grant was seen.
    ///
    /// - Throws: ``Ended``, `LockError` or `CancellationError`.
    static func checkRunning(_ holder: Holder, of resource: Resource, on service: LockService) async throws {
        try await OuterRun(holder, of: resource, on: service).leave()
    }

    /// The time at which the command must be killed unless the outer command renews the lock.
    var killAt: Int64 { self.deadline.load(ordering: .relaxed) }

    /// Tells the outer command that this one no longer uses the lock.
    func leave() { self.connection?.socket.close() }

    /// Follows the hold until it ends or the task is cancelled.
    ///
    /// - Parameters:
    ///   - service: The lock service.
    ///   - onChange: Called after ``killAt`` has changed.
    /// - Returns: The time at which the command must be killed because the hold ends, or `nil` after a cancellation.
    func end(on service: LockService, onChange: () -> Void) async -> Int64? {
        if let connection = self.connection {
            for await time in connection.numbers {
                guard time > 0 else { return 0 &- time }
                self.deadline.store(time, ordering: .relaxed)
                onChange()
            }
        } else {
            while (try? await Task.sleep(for: Self.pollInterval)) != nil {
                do {
                    guard let time = try await self.poll(service) else { break }
                    self.deadline.store(time, ordering: .relaxed)
                    onChange()
                } catch {
                    // The last deadline stays in force.
                }
            }
        }
        return Task.isCancelled ? nil : BootTime.now
    }

    /// Returns the kill time that follows from the lease in the store, or `nil` if the grant is gone.
    private func poll(_ service: LockService) async throws -> Int64? {
        let asked = BootTime.now
        let holders = try await service.holders(of: self.resource)
        guard let holder = holders.first(where: { $0.reference == self.holder.reference }) else { return nil }
        let remaining = min(holder.remaining ?? Limits.maximumLease, Limits.maximumLease)
        return asked + (LeaseTimeline.validity(of: remaining) - Self.pollInterval).nanoseconds
    }
}
