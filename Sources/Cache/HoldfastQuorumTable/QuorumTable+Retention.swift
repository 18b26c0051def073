// SPDX-License-Identifier: Apache-2.0

import HoldfastCache

extension QuorumTable {
    /// Throws `tierRefused` if a server may evict, and an error unless a majority says that it does not.
    package func requireRetention() async throws {
        let servers = self.servers
        let answers = await servers.ask(
            until: { $0.count >= servers.majority },
            call: { try await servers.shards[$0].tier.requireRetention(of: [""], in: Self.namespacePrefix) }
        )
        if let refusal = answers.failures.first(where: { ($0 as? CacheError)?.underlying is UnsafeStore }) {
            throw refusal
        }
        if answers.replies.count < servers.majority, let failure = answers.failures.first { throw failure }
    }
}
