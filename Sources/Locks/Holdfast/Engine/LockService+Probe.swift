// SPDX-License-Identifier: Apache-2.0

package import HoldfastCore

extension LockService {
    /// The resource that ``probe(within:)`` locks.
    package static let probeResource: Resource = "holdfast/health"
    private static let furtherProbes = (1...1024).map { Resource(escaping: "holdfast/health/\($0)") }

    /// Checks that the store grants locks, by acquiring a lock and releasing it.
    ///
    /// The lock is exclusive, because a Redis without free memory still grants shared ones. Observers do not learn of
    /// it, so that regular checks do not change the share of requests that fail.
    ///
    /// - Parameter limit: How long the store may take. If another client holds the lock, the store works too.
    /// - Throws: ``LockError`` with the reason why the store does not grant locks, or `CancellationError`.
    package func probe(within limit: Duration) async throws { try await self.probe(Self.probeResource, within: limit) }

    /// Checks the same for each server of a store that spreads its locks, with one name for each.
    package func probeAllServers(within limit: Duration) async throws {
        try await self.probe(within: limit)
        var servers: Set = [self.engine.store.server(of: Self.probeResource)]
        guard servers != [0] else { return }
        for name in Self.furtherProbes where servers.insert(self.engine.store.server(of: name)).inserted {
            try await self.probe(name, within: limit)
        }
    }

    /// Returns whether a lock is that of a check.
    package static func isProbe(_ resource: Resource) -> Bool {
        resource == Self.probeResource || resource.name.hasPrefix("holdfast/health/")
    }

    /// Returns the problems that `holdfast doctor` finds in the setup of the store's servers.
    package func setupProblems() async -> [Finding] {
        await self.engine.diagnosable?.diagnose().filter { $0.severity == .problem } ?? []
    }

    private func probe(_ resource: Resource, within limit: Duration) async throws {
        let engine = self.engine
        let (id, serial) = engine.identifiers.requestID(withSerial: true)
        let lease = min(max(.seconds(5), engine.capabilities.minimumLease), engine.capabilities.maximumLease)
        let request = LockRequest(
            id: id,
            resource: resource,
            owner: OwnerID(process: engine.identity, serial: serial, label: "health check"),
            lease: engine.effectiveLease(lease),
            contention: .fail
        )
        let deadline = engine.now.advanced(by: limit)
        try await engine.ensureRunning(for: id, until: deadline)
        let result = await engine.call(for: id, until: deadline) { () -> Result<Void, any Error> in
            do {
                if case .granted = try await engine.store.acquire(request) {
                    _ = try await engine.store.release(request.key)
                }
                return .success(())
            } catch {
                engine.cleanUpLater(request.key, until: engine.now.advanced(by: request.lease))
                return .failure(error)
            }
        } late: { _ in
        }
        if result == nil { try engine.checkNotStopped() }
        guard let result else { throw LockError(.storeUnavailable, "no answer for \(limit.brief)") }
        try result.get()
    }

    /// Returns where the locks are; `nil` in memory, and for a store of the user's own.
    package func storeIdentity() async -> LockStoreIdentity? {
        await (self.store as? any IdentifiableStore)?.identity()
    }

    /// Returns whether ``probe(within:)`` would create or change tables.
    package func probeWouldInstall() async -> Bool {
        await (self.engine.store as? any InstallingStore)?.awaitsInstallation() ?? false
    }
}
