// SPDX-License-Identifier: Apache-2.0

package import HoldfastCore
package import HoldfastTesting
internal import Synchronization

/// A lock server in virtual time: a `LockTable` that clients reach over simulated networks.
///
/// Like the servers of the real stores, it has no background work: expired leases end when the next command arrives.
package final class SimulatedServer: Sendable {
    typealias Command = @Sendable (inout LockTable, Timestamp, inout [StoreSignal]) -> Void

    private struct State {
        var table: LockTable
        var clients: [SimulatedStore] = []
        var pausedUntil: ContinuousClock.Instant?
        var downUntil: ContinuousClock.Instant?
    }

    let clock: ManualClock
    /// The features of the server's stores.
    package let capabilities: StoreCapabilities
    private let rate: Double
    private let state: Mutex<State>

    /// Creates a server without holders.
    ///
    /// - Parameters:
    ///   - clock: The clock of the simulation.
    ///   - rate: The speed of the server's own clock. The drift allowance of a lease covers a difference of 1 %.
    ///   - modes: The supported lock modes.
    package init(clock: ManualClock, rate: Double = 1, modes: Set<LockMode.Kind> = Set(LockMode.Kind.allCases)) {
        self.clock = clock
        self.rate = rate
        self.capabilities =
            StoreCapabilities(
                name: "simulated",
                scope: .network,
                modes: modes,
                converts: true,
                showsWaits: true
            ).backdating
        self.state = Mutex(State(table: LockTable()))
    }

    /// Connects another client.
    ///
    /// - Parameters:
    ///   - generator: The source of the random faults in this client's network.
    ///   - plan: The initial faults of the network.
    ///   - deadline: The time after which a call without a reply throws an error.
    /// - Returns: A store for the lock services of one process.
    package func connect(
        generator: SeededGenerator = SeededGenerator(seed: 0),
        plan: FaultPlan = .none,
        deadline: Duration = .seconds(1)
    ) -> SimulatedStore {
        let client = SimulatedStore(server: self, generator: generator, plan: plan, deadline: deadline)
        self.state.withLock { $0.clients.append(client) }
        return client
    }

    /// The time of the server's own clock.
    package var now: Timestamp { Timestamp.zero.advanced(by: self.clock.elapsed * self.rate) }

    /// The number of resources that are not free, including those whose expired leases have not ended yet.
    package var count: Int { self.state.withLock { $0.table.count } }

    /// Ends expired leases and returns the resources that are not free.
    package func residue() -> [ResourceStatus] {
        let now = self.now
        return self.state.withLock { state in
            var signals: [StoreSignal] = []
            state.table.expire(at: now, signals: &signals)
            return state.table.survey(.all, after: nil, at: now).resources
        }
    }

    // MARK: - Faults

    /// Pauses the server for a duration.
    ///
    /// Commands that arrive meanwhile are handled afterwards.
    package func pause(for duration: Duration) {
        self.state.withLock { $0.pausedUntil = self.clock.now.advanced(by: duration) }
    }

    /// Restarts the server.
    ///
    /// Commands that arrive meanwhile are lost. After the restart, all clients are notified that they may have missed
    /// signals.
    ///
    /// - Parameters:
    ///   - duration: How long the server is down.
    ///   - keepingData: Whether locks and queues are kept. If not, fencing tokens continue from the server's clock.
    package func restart(after duration: Duration, keepingData: Bool) {
        let now = self.now
        let clients = self.state.withLock { state in
            state.downUntil = self.clock.now.advanced(by: duration)
            if !keepingData {
                state.table = LockTable(lastToken: FencingToken(rawValue: UInt64(max(0, now.nanoseconds) / 1000)))
            }
            return state.clients
        }
        self.clock.schedule(after: duration) {
            for client in clients { client.deliver(.interrupted) }
        }
    }

    /// Handles a command when the server is not paused.
    ///
    /// The command is lost if the server is down.
    func handle(_ command: @escaping Command) {
        let instant = self.clock.now
        let now = self.now
        var signals: [StoreSignal] = []
        let (wait, clients) = self.state.withLock { state -> (Duration?, [SimulatedStore]) in
            if let until = state.downUntil, instant < until { return (nil, []) }
            if let until = state.pausedUntil, instant < until { return (instant.duration(to: until), []) }
            command(&state.table, now, &signals)
            return (nil, state.clients)
        }
        if let wait { self.clock.schedule(after: wait) { self.handle(command) } }
        for signal in signals {
            for client in clients { client.deliver(signal) }
        }
    }
}
