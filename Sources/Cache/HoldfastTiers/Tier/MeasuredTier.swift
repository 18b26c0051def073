// SPDX-License-Identifier: Apache-2.0

/// A tier whose servers tell how much memory they use, and how long they keep a key.
package protocol MeasuredTier: CacheTier {
    /// Returns the memory of each server.
    func memory() async throws -> [TierMemory]
    /// Returns how long the server keeps a key, whatever it holds; `nil` if it does not have the key.
    func lifetime(of key: String, in namespace: String) async throws -> KeyRemainder?
}

/// The memory of the servers of a tier, with the data of all their clients.
package struct TierMemory: Sendable, Hashable {
    /// The bytes in use.
    package var used: Int64
    /// The limit in bytes; `nil` if a server has none.
    package var maximum: Int64?
    /// Whether the server makes room by itself, so that it is meant to be full.
    package let evicts: Bool

    /// Creates the figures.
    package init(used: Int64, maximum: Int64?, evicts: Bool = false) {
        self.used = used
        self.maximum = maximum
        self.evicts = evicts
    }

    /// Adds up the figures of servers; `nil` if there are none.
    package init?(sumOf servers: [TierMemory]) {
        guard !servers.isEmpty else { return nil }
        self.evicts = servers.allSatisfy(\.evicts)
        let limits = servers.compactMap(\.maximum)
        self.used = servers.reduce(0) { $0 &+ $1.used }
        self.maximum = limits.count == servers.count ? limits.reduce(0, &+) : nil
    }
}

/// The remaining lifetime of a key on a server.
package enum KeyRemainder: Sendable, Hashable {
    /// The key never expires, so it belongs to another program.
    case forever
    /// The key expires after this time.
    case ends(Duration)
}
