// SPDX-License-Identifier: Apache-2.0

package import HoldfastCache

extension TierInspector {
    /// How long to look for entries of the cache among the keys of others.
    private static let searchTime: Duration = .seconds(1)

    /// Returns the inspector for keys and tags that a person has typed, which gives them the names that services use.
    ///
    /// The entries of the cache show whether its services hide names. A hidden name itself needs no keys.
    ///
    /// - Parameters:
    ///   - encryption: The keys that the operator has.
    ///   - isExpected: Whether they are meant for this cache, which decides if it has no entries.
    ///   - key: The key that the caller is about to use, whose entry can spare the search.
    /// - Returns: The inspector.
    /// - Throws: ``CacheError`` with code ``CacheError/Code/invalidArgument`` if names are hidden with other keys.
    package func naming(with encryption: (any CacheEncryption)?, isExpected: Bool, key: String?) async throws
        -> TierInspector
    {
        if let key, HiddenNames.secretID(of: key) != nil { return self }
        var hiding = self
        hiding.names = try encryption.map { try HiddenNames(in: self.namespace, encryption: $0) }
        if let key, let found = try? await hiding.find(key) {
            let isConclusive = encryption == nil ? found.valid?.needsKeys == false : found.version != 0
            if isConclusive { return hiding }
        }
        let sample = (try? await self.sample(until: .now + Self.searchTime)) ?? []
        // Invalid entries can be from before a change of the settings, so they count only if there are no others.
        let valid = sample.filter { $0.valid != nil }
        let secrets = (valid.isEmpty ? sample : valid).compactMap { HiddenNames.secretID(of: $0.key) }
        guard !secrets.isEmpty else {
            let wereEncrypted = valid.isEmpty && sample.contains { $0.envelope?.needsKeys == true }
            return wereEncrypted || sample.isEmpty && isExpected ? hiding : self
        }
        guard hiding.names?.secretIDs.contains(where: secrets.contains) == true else {
            let problem = encryption == nil ? "" : ", and these keys do not open its entries"
            throw CacheError(
                .invalidArgument,
                "cache '\(self.namespace)' is encrypted and hides its keys and tags\(problem); give the key file of its "
                    + "services by --key-file or HOLDFAST_CACHE_KEYS"
            )
        }
        return hiding
    }

    /// Returns the inspector for the invalidation of a scope, as ``naming(with:isExpected:key:)`` does.
    ///
    /// - Throws: Also for a prefix of hidden names.
    package func naming(_ scope: InvalidationScope, with encryption: (any CacheEncryption)?, isExpected: Bool)
        async throws -> TierInspector
    {
        if scope == .all { return self }
        let inspector = try await self.naming(with: encryption, isExpected: isExpected, key: nil)
        if case .prefix = scope, inspector.names != nil { throw HiddenNames.refusal(ofPrefixIn: self.namespace) }
        return inspector
    }

    /// Returns a key with the names that services give it; a hidden name stays as it is.
    func box(_ key: String) -> BoxedKey {
        guard let names = self.names, HiddenNames.secretID(of: key) == nil else { return BoxedKey(named: key) }
        let hidden = names.key(key)
        return BoxedKey(named: hidden.names[0], hidden: hidden)
    }

    /// Reads the entries of keys, under the names that services give them.
    package func inspect(keys: [String]) async throws -> [Inspection] {
        try await self.inspect(keys.map { self.box($0).name })
    }
}
