// SPDX-License-Identifier: Apache-2.0

import HoldfastCore
import Synchronization

// Replays that do not wait for a call.
//
// The process that recorded a change may be idle or gone, and the others may not have noticed its outage. Each record is
// therefore followed by a write of one fixed entry, whose version all processes watch.
extension FallbackTier {
    /// The namespace and the key of that entry in the secondary.
    static let signal = (namespace: "hf-outage-signal", key: "last")
    private static let watchInterval: Duration = .seconds(1)

    /// Returns to the primary, and replays what other processes have recorded, until the task is cancelled.
    func keepReplaying() async {
        var replayed: UInt64 = 0
        while (try? await self.clock.sleep(for: Self.watchInterval)) != nil {
            let (isOut, namespace) = self.state.withLock { ($0.isOut, $0.namespaces.first) }
            guard let namespace else { continue }
            guard !isOut else {
                _ = await self.usesPrimary(namespace)
                continue
            }
            let reading = try? await self.secondary.read([Self.signal.key], in: Self.signal.namespace)
            guard let version = reading?.entries.first?.version, version != 0, version != replayed else { continue }
            do {
                let recorded = try await self.recordedChanges()
                try await self.replayToPrimary(recorded)
                replayed = version
                self.notify(.replayed)
            } catch {
                if !Task.isCancelled { self.notify(.failed(error)) }
            }
        }
    }

    /// Replays the records of processes to the primary, and flags them as replayed.
    ///
    /// - Parameters:
    ///   - recorded: The records.
    ///   - onReplayed: Changes the state when the primary has them.
    /// - Throws: The error of the primary.
    func replayToPrimary(_ recorded: RecordedChanges, onReplayed: (inout State) -> Void = { _ in }) async throws {
        for (namespace, log) in recorded.logs { try await Self.replay(log, to: self.primary, in: namespace) }
        self.state.withLock { state in
            onReplayed(&state)
            state.staleNamespaces.formUnion(recorded.logs.keys)
            for log in recorded.logs.values { state.counts.replayed += log.keys.count + log.scopes.count }
        }
        if !recorded.acknowledgements.isEmpty { await self.acknowledge(recorded) }
    }
}
