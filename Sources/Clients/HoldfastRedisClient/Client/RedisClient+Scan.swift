// SPDX-License-Identifier: Apache-2.0

package import HoldfastCore

extension RedisClient {
    /// The `COUNT` of a `SCAN`, which occupies the server for about half a millisecond.
    private static let keysPerScan = 500

    /// Scans the next keys of a server.
    ///
    /// - Parameters:
    ///   - glob: The pattern of the keys.
    ///   - position: The cursor; 0 for the first page.
    ///   - destination: The node of a cluster.
    /// - Returns: The keys without duplicates, and the cursor of the next page; 0 on the last one.
    /// - Throws: ``LockError``, also behind a proxy whose pages would lack the keys of some servers.
    package func scan(matching glob: String, from position: UInt64, on destination: Destination = .any)
        async throws(LockError) -> (keys: [[UInt8]], next: UInt64)
    {
        let command = ["SCAN", String(position), "MATCH", glob, "COUNT", String(Self.keysPerScan)]
        let page = try await self.run(command, on: destination).elements ?? []
        // Envoy joins the pages of all servers, or asks only one of them.
        if page.count > 2 { throw RedisProxy.splitsListing }
        if case .one(let connection, _) = self.servers, await connection.hasScatteredKeys(by: self.deadline) {
            throw RedisProxy.splitsListing
        }
        guard page.count == 2, let next = page[0].text.flatMap({ UInt64($0) }), let found = page[1].elements else {
            throw LockError(.storeCorrupted, "the Redis server gave an unexpected reply to SCAN")
        }
        var keys: [[UInt8]] = []
        // Compare bytes, because Swift's `String` can treat different keys as equal.
        for case .string(let bytes) in Set(found) { keys.append(bytes) }
        return (keys, next)
    }
}
