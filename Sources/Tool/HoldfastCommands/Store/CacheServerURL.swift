// SPDX-License-Identifier: Apache-2.0

import HoldfastCache
import HoldfastCore
import HoldfastHazelcast
import HoldfastKit
import HoldfastMemcached
import HoldfastNATS
import HoldfastSystem

/// The URL of servers that keep entries of caches and no locks.
///
/// The forms are those of the tiers.
package struct CacheServerURL: Sendable, Hashable, CustomStringConvertible {
    enum Kind: String, Sendable {
        case memcached, nats, hazelcast
    }

    private static let schemes: [String: Kind] = [
        "memcached": .memcached, "memcacheds": .memcached, "memcached+unix": .memcached, "nats": .nats, "tls": .nats,
        "hazelcast": .hazelcast, "hazelcasts": .hazelcast,
    ]

    let kind: Kind
    /// The whole URL with its credentials.
    let text: String
    /// The servers without credentials and settings.
    package private(set) var description = ""

    /// Reads a URL; `nil` if its scheme is that of another store.
    init?(_ text: String, scheme: String) throws(StoreURL.Problem) {
        guard let kind = Self.schemes[scheme] else { return nil }
        (self.kind, self.text) = (kind, text)
        do {
            self.description =
                switch kind {
                case .memcached: try MemcachedConfiguration(url: self.text).description
                case .nats: try NATSConfiguration(url: self.text).description
                case .hazelcast: try HazelcastConfiguration(url: self.text).description
                }
        } catch {
            let message = (error as? CacheError)?.message ?? (error as? MemcachedError)?.message
            throw StoreURL.Problem(description: message ?? "the URL of the store cannot be read")
        }
    }

    /// Creates the tier; see ``CacheParts/make(_:timeout:mayCreate:)``.
    func tier(timeout: Duration?, mayCreate: Bool) throws -> any CacheTier {
        let timeout = URLParts(self.text)?.settings.contains { $0.name == "timeout" } == true ? nil : timeout
        switch self.kind {
        case .memcached:
            var configuration = try MemcachedConfiguration(url: self.text)
            configuration.timeout = timeout ?? configuration.timeout
            do throws(MemcachedError) {
                return MemcachedTier(try MemcachedClient(configuration))
            } catch {
                throw CacheError(.invalidArgument, error.message)
            }
        case .nats:
            var configuration = try NATSConfiguration(url: self.text)
            configuration.timeout = timeout ?? configuration.timeout
            configuration.createsBucket = mayCreate
            return try NATSCacheTier(configuration)
        case .hazelcast:
            var configuration = try HazelcastConfiguration(url: self.text)
            configuration.timeout = timeout ?? configuration.timeout
            return try HazelcastTier(configuration)
        }
    }

    /// Creates the bus; `nil` if the servers have none.
    func bus() throws -> (any CacheBus)? {
        self.kind == .nats ? try NATSAnnouncements(NATSConfiguration(url: self.text)) : nil
    }
}
