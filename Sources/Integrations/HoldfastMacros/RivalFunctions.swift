// SPDX-License-Identifier: Apache-2.0

#if Macros
/// Tells the entries of a function that no longer exists from those of a function that runs in another process.
///
/// The former must be removed, because they may never expire. Removing the latter would let each process undo the loads
/// of the other. An entry that is back after its removal shows that its function runs.
struct RivalFunctions {
    /// A function whose entry was found in a cache.
    struct Rival: Hashable {
        let function: FunctionFingerprint
        let cache: ObjectIdentifier
    }

    private struct Evidence {
        let end: ContinuousClock.Instant
        /// When keys were removed, by their hashes.
        var removals: [Int: ContinuousClock.Instant] = [:]
        var isRunning = false
    }

    /// How long evidence counts, and so how long the entries of a function stay after its last process has ended.
    private static let validity: Duration = .seconds(60)
    private static let maximumRemovals = 4096

    /// The functions that have loaded values in this process.
    var local: Set<FunctionFingerprint> = []
    private var evidence: [Rival: Evidence] = [:]

    /// Returns whether a function runs, after a read that began at some time has found its entry.
    mutating func isRunning(_ rival: Rival, foundAt key: Int, since start: ContinuousClock.Instant) -> Bool {
        if self.local.contains(rival.function) { return true }
        self.evidence = self.evidence.filter { start < $0.value.end }
        if let removal = self.evidence[rival]?.removals[key], removal < start { self.evidence[rival]?.isRunning = true }
        return self.evidence[rival]?.isRunning ?? false
    }

    mutating func noteRemoval(of key: Int, from rival: Rival, at now: ContinuousClock.Instant) {
        guard self.evidence[rival]?.removals.count ?? 0 < Self.maximumRemovals else { return }
        self.evidence[rival, default: Evidence(end: now + Self.validity)].removals[key] = now
    }
}
#endif
