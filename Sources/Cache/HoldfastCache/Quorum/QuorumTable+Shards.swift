// SPDX-License-Identifier: Apache-2.0

import Holdfast
import HoldfastCore
import Synchronization

/// The changes of earlier versions, each of which is on one shard until a read takes it into the table.
///
/// While there can be some, a row says nothing without its shard. Each namespace has a *sign*: a row that has a payload
/// during that time. When no earlier version has been seen for a while, one process reads all keys and clears it.
extension QuorumTable {
    /// Reads a key, and so takes its last change into the table.
    package typealias Adopt = @Sendable (_ key: String) async throws -> Void

    private enum Sign: UInt8 {
        case seen = 1
        case migrating
    }

    /// The namespace of the signs, which no driver can have.
    private static let signs = ""
    private static let checkInterval: Duration = .seconds(60)
    /// After how long without a change earlier versions count as gone.
    private static let quietTime: Duration = .seconds(600)

    /// Looks at a namespace when the service starts, so that its first call does not need the first shard.
    package func prepare(_ namespace: String, adopting adopt: @escaping Adopt) {
        // A call repeats this, and gets the error.
        self.service.tasks.add { _ = try? await self.keysWithReachableShard(among: [], in: namespace, adopting: adopt) }
    }

    /// Returns the keys that the tier can read, as far as the last calls have shown, and begins a migration that is due.
    package func keysWithReachableShard(among keys: [String], in namespace: String, adopting adopt: @escaping Adopt)
        async throws -> [String]
    {
        let silent = self.silentServers.withLock { $0 }
        guard !silent.contains(0) else { return [] }
        let now = self.service.clock.now
        if self.nextChecks.withLock({ $0[namespace] ?? .min }) <= now {
            let sign = try await self.sign(in: namespace)
            if sign.version == 0 {
                // Before this version reads the tier, which leaves the same trace.
                try await self.write(self.tier.wasUsed(for: namespace) ? .seen : nil, in: namespace, replacing: 0)
            } else if sign.payload != nil, sign.age > Self.quietTime {
                self.service.tasks.add { await self.migrate(namespace, after: sign.version, adopting: adopt) }
            }
            self.nextChecks.withLock { $0[namespace] = now.after(Self.checkInterval) }
        }
        return keys.filter { !silent.contains(self.tier.shardIndex(of: $0, in: namespace)) }
    }

    /// Records that the tier has a change of an earlier version.
    package func noteEarlierChange(ofAge age: Duration, in namespace: String) async throws {
        let sign = try await self.sign(in: namespace)
        let isRecent = sign.payload == [Sign.seen.rawValue] && sign.age < Self.checkInterval
        guard sign.payload == nil || age < Self.quietTime && !isRecent else { return }
        try await self.write(.seen, in: namespace, replacing: sign.version)
    }

    /// Throws `tierUnavailable` if a shard may have changes that the table lacks.
    package func requireAllChanges(in namespace: String) async throws {
        let sign = try await self.sign(in: namespace)
        guard sign.version == 0 || sign.payload != nil else { return }
        throw CacheError(.tierUnavailable, "a server is down on which an earlier version may have changed the value")
    }

    /// Reads all keys and clears the sign, unless another process changes it.
    private func migrate(_ namespace: String, after version: UInt64, adopting adopt: Adopt) async {
        var version = version
        func read(_ keys: [String]) async throws -> Bool {
            for batch in keys.batches {
                guard try await self.write(.migrating, in: namespace, replacing: version) else { return false }
                version += 1
                for key in batch { try await adopt(key) }
            }
            return true
        }
        do {
            // The tier lists no removed keys.
            guard try await read(self.keys(in: namespace, from: "")),
                try await read(Self.allKeys(of: self.tier, in: namespace))
            else { return }
            try await self.write(nil, in: namespace, replacing: version)
        } catch {
            let fields = ["driver": namespace, "error": "\(error)"]
            self.service.warningLog?.log(
                "values of an earlier version are not on all servers yet",
                at: .warning,
                fields: fields
            )
        }
    }

    private func sign(in namespace: String) async throws -> TierEntry {
        try await self.read([namespace], in: Self.signs)[0]
    }

    @discardableResult
    private func write(_ sign: Sign?, in namespace: String, replacing version: UInt64) async throws -> Bool {
        let entry = TierEntry(payload: sign.map { [$0.rawValue] }, version: version + 1)
        let row = DurableRow(entry, for: namespace, timeToLive: TierReadPurpose.longestStorage, replacing: version)
        return try await self.write(row, in: Self.signs)
    }
}
