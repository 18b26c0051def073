// SPDX-License-Identifier: Apache-2.0

package import Holdfast
package import HoldfastCore
import HoldfastSystem
import HoldfastTerminal
import Synchronization

/// The line on stderr that tells a wait from a hang, at a terminal and in logs.
package final class WaitNotice: Sendable {
    private let store: String
    private let isQuiet: Bool
    /// Whether the line was printed for the present wait, which can consist of several attempts.
    private let isPrinted = Atomic(false)

    /// How long a command waits without a word.
    private static let silentWait: Duration = .seconds(3)
    /// How long the store then has to say who is in the way.
    private static let answerTime: Duration = .seconds(1)

    /// Creates a notice.
    ///
    /// - Parameters:
    ///   - store: The name of the store for output.
    ///   - isQuiet: Whether to print nothing.
    package init(store: String, isQuiet: Bool = false) {
        self.store = store
        self.isQuiet = isQuiet
    }

    /// Runs work that waits only for the store.
    package func awaitingStore<Result>(_ work: () async throws -> Result) async rethrows -> Result {
        try await self.during(work) { self.print("waiting for an answer from \(self.store)") }
    }

    /// Runs work that waits for locks.
    package func awaiting<Result>(
        _ resources: [Resource],
        on service: LockService,
        work: () async throws -> Result
    ) async rethrows -> Result {
        try await self.during(work) {
            await withTaskGroup(of: String?.self) { group in
                group.addTask { try? await Self.obstacle(to: resources, on: service) }
                group.addTask {
                    try? await Task.sleep(for: Self.answerTime)
                    return nil
                }
                let silence = "\(Self.shown(resources)): \(self.store) does not answer"
                let obstacle = await group.next().flatMap(\.self)
                self.print("waiting for \(obstacle ?? silence)")
                group.cancelAll()
            }
        }
    }

    private func during<Result>(
        _ work: () async throws -> Result,
        announce: @escaping @Sendable () async -> Void
    ) async rethrows -> Result {
        async let _: Void = {
            if !self.isQuiet, (try? await Task.sleep(for: Self.silentWait)) != nil { await announce() }
        }()
        return try await work()
    }

    /// Allows a line for the next wait.
    package func reset() { self.isPrinted.store(false, ordering: .relaxed) }

    private func print(_ line: String) {
        if !Task.isCancelled, !self.isPrinted.exchange(true, ordering: .relaxed) { Output.note(line) }
    }

    /// Names the first lock that another process holds, and its holder.
    private static func obstacle(to resources: [Resource], on service: LockService) async throws -> String {
        let own = service.identity
        for resource in resources {
            let status = try await service.status(of: resource)
            let hint = "(holdfast why \(ShellText.quoted(resource.name)))"
            if let lockDelay = status.restingFor {
                return "\(Self.shown([resource])), whose lock delay ends in \(DurationText.short(lockDelay)) \(hint)"
            }
            let other = status.holders.first { $0.owner?.process.pid != own.pid || $0.owner?.process.host != own.host }
            if let other { return "\(Self.shown([resource])), held by \(TerminalText.escaped(other.name)) \(hint)" }
        }
        return Self.shown(resources)
    }

    private static func shown(_ resources: [Resource]) -> String {
        resources.map { "'\(TerminalText.escaped($0.name))'" }.joined(separator: " and ")
    }
}
