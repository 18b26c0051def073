// SPDX-License-Identifier: Apache-2.0

package import HoldfastCache

/// What an operator sees of a tier and of its processes, without counting entries.
package struct TierStatus: Sendable {
    /// The memory of each server that tells it.
    package var servers: [TierMemory] = []
    /// The processes, sorted by name.
    package var processes: [ProcessReport]
    /// The last reports of the processes that have stopped answering.
    package var silent: [ProcessReport] = []
    /// The final reports of the processes that an error has ended, and that have no successor.
    package var failed: [ProcessReport] = []
    /// The programs that crash again and again.
    package var crashLoops: [CrashLoop] = []
    /// The reports of servers, and the final reports of processes.
    package var endedOrServing: [ProcessReport] = []
    /// Whether a process has not answered yet, and may still do so.
    package var isCollecting = false
    /// Why a server takes no writes, or does not answer.
    package var failure: String?
    /// Why nothing can be sent on the bus.
    package var busFailure: String?
    /// What the tier refuses to tell this client, as sentences.
    package var refusals: [String] = []
    /// Whether the tier has been set up on its server.
    package var exists = true

    /// The memory of all servers; `nil` if they do not tell it.
    package var memory: TierMemory? { TierMemory(sumOf: self.servers) }

    /// Creates the status of some processes.
    package init(processes: [ProcessReport] = []) { self.processes = processes }
}
