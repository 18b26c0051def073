// SPDX-License-Identifier: Apache-2.0

extension CacheTier {
    /// Reads from the server, and writes or installs nothing.
    ///
    /// - Throws: ``CacheError`` if the server is down or refuses this user.
    package func checkAccess() async throws {
        guard try await self.traits.servers.first?.counter?.exists() ?? true else { return }
        _ = try await self.read([], in: ClaimRecords.namespace, for: .inspection)
    }
}
