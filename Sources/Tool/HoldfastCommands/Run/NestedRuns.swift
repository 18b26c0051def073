// SPDX-License-Identifier: Apache-2.0

import HoldfastConsole
import HoldfastCore
import HoldfastSystem
import Synchronization

/// The nested `holdfast run` commands that have entered the locks of this one.
///
/// They can leave the process group and the session of the command, where its guard does not reach them. Each of them
/// therefore keeps a connection to this process (see ``OuterRun``). A message is the time at which its command must be
/// killed, in nanoseconds since boot. A negative time also means that the command must stop now.
final class NestedRuns: Sendable {
    private struct State {
        var message: Int64
        var listener: MessageSocket?
        var connections: [MessageSocket] = []
    }

    private let state: Mutex<State>

    /// The time between TERM and KILL for a nested command that outlives the outer one, in nanoseconds.
    private static let grace: Int64 = 1_000_000_000

    /// The name of the socket of the process that acquired a lock for an owner.
    static func address(of owner: OwnerID) -> String { "holdfast-run/\(owner.id)/\(owner.process.pid)" }

    /// Begins to accept nested commands.
    init(of owner: OwnerID, killAt: Int64) {
        self.state = Mutex(State(message: killAt))
        let listener = MessageSocket.listen(on: Self.address(of: owner)) { connection in
            self.state.withLock { state in
                state.connections.append(connection)
                connection.send(state.message)
            }
        } onEnd: { connection in
            self.state.withLock { $0.connections.removeAll { $0 === connection } }
        }
        self.state.withLock { $0.listener = listener }
    }

    /// Changes the time at which the nested commands are killed.
    func setDeadline(_ killAt: Int64) {
        self.state.withLock { state in
            state.message = killAt
            for connection in state.connections { connection.send(killAt) }
        }
    }

    /// Stops the nested commands, refuses new ones, and waits until all have ended.
    func stop() async {
        self.setDeadline(-min(self.state.withLock { $0.message }, BootTime.now + Self.grace))
        await self.awaitEnd(until: BootTime.now + 2 * Self.grace)
        // A nested holdfast that does not react is stopped or stuck. Its guard kills its command when it dies.
        for connection in self.state.withLock({ $0.connections }) { connection.killPeer() }
        await self.awaitEnd(until: BootTime.now + Self.grace)
    }

    /// Closes the sockets.
    ///
    /// Call it after the release: a nested command that finds no socket relies on what the store says.
    func close() {
        self.state.withLock { state in
            state.listener?.close()
            for connection in state.connections { connection.close() }
        }
    }

    private func awaitEnd(until limit: Int64) async {
        while self.state.withLock({ !$0.connections.isEmpty }), BootTime.now < limit {
            guard (try? await Task.sleep(for: .milliseconds(5))) != nil else { return }
        }
    }
}
