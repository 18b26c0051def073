// SPDX-License-Identifier: Apache-2.0

/// What a tier offers beyond ``CacheTier``: counts for operators, replicas, claims of loads.
///
/// A tier that forwards calls inherits the servers of the tiers that it names in ``CacheTier/wrapped``. It does not inherit
/// the abilities whose calls would bypass it, and the service logs which ones those are.
@_documentation(visibility: internal)
public struct TierTraits: Sendable {
    /// A tier that keeps entries itself.
    package struct Server: Sendable {
        /// The tier.
        package let tier: any CacheTier
        /// Counts its keys; `nil` if the program `holdfast` cannot open it.
        package var counter: (any CountingTier)?
        /// Tells its memory and the lifetimes of its keys.
        package var gauge: (any MeasuredTier)?
        /// Forgets the generations of tags that no entry needs any more.
        package var trimmer: (any TagTrimmingTier)?
        /// Promises to evict nothing; `nil` if it cannot.
        package var retention: (any RetainingTier)?
        /// Keeps it within a limit of size.
        package var sizeLimit: (any SizeLimitedTier)?
        /// Whether its keys belong to another program, so that Holdfast keeps no records of its own there.
        package var hasForeignKeys = false
        /// Whether it is the memory of this process.
        package var isInProcess = false
        /// Whether each cache depends on another of its nodes, as in a Redis Cluster.
        package var hasNodePerCache = false
    }

    /// The tiers that keep the entries, such as all shards.
    package var servers: [Server]
    /// The names of the abilities that a wrapped tier has, and that a tier of the user does not pass on.
    package var withheld: Set<String> = []

    // MARK: - Abilities that a wrapper does not inherit

    /// Reads replicas.
    package var replicas: (any ReplicaReadingTier)?
    /// Keeps the claims of loads beside the entries.
    package var claims: (any ClaimingTier)?
    /// Takes several invalidations in one call.
    package var batches: (any BatchInvalidatingTier)?
    /// Has a table for values that must not be lost.
    package var durability: (any VolatileTier)?
    /// Tells when its server has restarted; only the shards of a Redlock are asked.
    package var restarts: (any RestartableTier)?
    /// Whether a read for ``TierReadPurpose/versions`` leaves out the values.
    package var readsVersions = false

    /// The names of those abilities that the tier has.
    private var directAbilities: [String] {
        [
            "reads from replicas": self.replicas != nil,
            "claims beside entries": self.claims != nil,
            "batches of invalidations": self.batches != nil,
            "the durable table for sessions and idempotency keys": self.durability != nil,
            "checks of versions without values": self.readsVersions,
        ].filter(\.value).map(\.key)
    }

    // MARK: - Reading and creating traits

    /// Describes a tier that keeps entries itself.
    package init(server tier: any CacheTier, configure: (inout Server) -> Void = { _ in }) {
        self.servers = [Server(tier: tier)]
        configure(&self.servers[0])
    }

    /// Describes a tier that keeps entries itself and counts them.
    package init(counting tier: any CountingTier) { self.init(server: tier) { $0.counter = tier } }

    /// Describes a tier of the user that forwards its calls to others.
    init(wrapping wrapped: [any CacheTier]) {
        self.init(of: wrapped)
        self.withheld.formUnion(wrapped.flatMap(\.traits.directAbilities))
    }

    /// Describes a tier that divides its calls among others, and whose documentation says what it does without.
    init(of wrapped: [any CacheTier]) {
        let all = wrapped.map(\.traits)
        self.servers = all.flatMap(\.servers)
        self.withheld = Set(all.flatMap(\.withheld))
    }
}

/// A tier whose clients keep it within a limit of size.
package protocol SizeLimitedTier: Sendable {
    /// Makes room for what this process has written and has not yet accounted for.
    func enforceSizeLimit() async throws
}

extension TierTraits {
    /// Keeps the servers within their limits, for a program that does not run the tier, or ends.
    ///
    /// What fails is left to the next program.
    package func enforceSizeLimits() async {
        for server in self.servers { try? await server.sizeLimit?.enforceSizeLimit() }
    }
}
