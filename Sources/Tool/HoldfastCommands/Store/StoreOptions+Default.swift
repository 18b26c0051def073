// SPDX-License-Identifier: Apache-2.0

import Holdfast
import HoldfastConsole
import HoldfastCore

/// Without a named store, commands use the user's lock file only if it exists, and never create it.
///
/// Other users, hosts and containers do not see that file. A command whose variable was dropped by cron or `sudo` would
/// otherwise run beside the holder of its lock.
extension StoreOptions {
    /// How often a command that keeps looking checks whether the file has appeared.
    private static let filePoll: Duration = .milliseconds(200)

    static let adviceWithoutStore = """
        name one with --store or $HOLDFAST_STORE; `--store sqlite:` creates a lock file for only this user on this machine
        """

    /// Whether no store is named, and the user has no lock file.
    var lacksStore: Bool {
        self.store == nil && self.storeFile == nil && Environment.process["HOLDFAST_STORE"] == nil
            && StoreFactory.missingFile(of: .sqlite(path: nil)) != nil
    }

    /// The URL for a command that takes or changes locks.
    ///
    /// - Throws: ``CommandFailure`` if there is no store, or its URL is wrong.
    func urlForLocks() throws -> StoreURL {
        guard self.lacksStore else { return try self.url() }
        throw CommandFailure(ExitStatus.configuration, message: "no store is named; \(Self.adviceWithoutStore)")
    }

    /// Runs a lock service for work that keeps looking at the store, which the caller may have opened.
    ///
    /// Without a store, the work sees no locks, and begins again when the user's lock file appears.
    func keepLooking(
        at opened: (any LockStore)? = nil,
        _ work: @escaping @Sendable (LockService) async throws -> Void
    ) async throws {
        if self.lacksStore {
            let hasEnded = try await withThrowingTaskGroup(of: Bool.self) { group in
                group.addTask {
                    try await withLockService(store: MemoryStore(), work)
                    return true
                }
                group.addTask {
                    while self.lacksStore { try await Task.sleep(for: Self.filePoll) }
                    return false
                }
                defer { group.cancelAll() }
                return try await group.next() ?? true
            }
            if hasEnded { return }
        }
        try await withLockService(store: opened ?? self.open(), work)
    }
}
