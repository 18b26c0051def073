// SPDX-License-Identifier: Apache-2.0

import HoldfastCache
import HoldfastCore
import HoldfastHazelcast
import HoldfastKit
import HoldfastMemcached
import HoldfastNATS
import HoldfastRedis
import HoldfastSupport

/// The URL of servers that keep entries of caches and no locks.
///
/// The forms are those of the tiers. `memcacheds:`, `tls:` (NATS) and `hazelcasts:` add TLS, with the settings of `rediss:`.
package struct CacheServerURL: Sendable, Hashable, CustomStringConvertible {
    enum Kind: String, Sendable {
        case memcached, nats, hazelcast
    }

    private static let plainSchemes: [String: Kind] = [
        "memcached": .memcached, "memcached+unix": .memcached, "nats": .nats, "hazelcast": .hazelcast,
    ]
    private static let secureSchemes: [String: Kind] = [
        "memcacheds": .memcached, "tls": .nats, "hazelcasts": .hazelcast,
    ]
    private static let tlsSettings: Set<String> = ["ca", "cert", "key", "sni", "verify"]

    let kind: Kind
    /// The whole URL with its credentials.
    let text: String
    /// The servers without credentials and settings.
    package private(set) var description = ""
    /// The URL without what concerns TLS.
    private var plain: String
    private var tls: RedisTLS?

    /// Reads a URL; `nil` if its scheme is that of another store.
    init?(_ text: String, scheme: String) throws(StoreURL.Problem) {
        guard let kind = Self.plainSchemes[scheme] ?? Self.secureSchemes[scheme] else { return nil }
        (self.kind, self.text, self.plain) = (kind, text, text)
        do {
            if Self.secureSchemes[scheme] != nil { try self.separateTLS() }
            self.description =
                switch kind {
                case .memcached: try MemcachedConfiguration(url: self.plain).description
                case .nats: try NATSConfiguration(url: self.plain).description
                case .hazelcast: try HazelcastConfiguration(url: self.plain).description
                }
        } catch {
            let message =
                (error as? CacheError)?.message ?? (error as? MemcachedError)?.message ?? (error as? LockError)?.message
            throw StoreURL.Problem(description: message ?? "the URL of the store cannot be read")
        }
    }

    private var settings: [URLSetting] {
        (try? ServerURL(self.text, invalid: StoreURL.Problem.init(description:)).settings()) ?? []
    }

    private mutating func separateTLS() throws(LockError) {
        var tls = RedisTLS()
        for setting in self.settings where Self.tlsSettings.contains(setting.name) {
            tls = try RedisConfiguration.changed(tls, setting: setting.name, to: setting.value)
        }
        let parts = self.text.drop { $0 != ":" }.split(separator: "?", maxSplits: 1)
        let others = parts.dropFirst().flatMap { $0.split(separator: "&") }
            .filter { setting in !Self.tlsSettings.contains(String(setting.prefix { $0 != "=" })) }
        (self.tls, self.plain) = (tls, "\(self.kind.rawValue)\(parts[0])?\(others.joined(separator: "&"))")
    }

    /// Creates the tier; see ``CacheParts/make(_:timeout:mayCreate:)``.
    func tier(timeout: Duration?, mayCreate: Bool) throws -> any CacheTier {
        let timeout = self.settings.contains { $0.name == "timeout" } ? nil : timeout
        switch self.kind {
        case .memcached:
            var configuration = try MemcachedConfiguration(url: self.plain)
            configuration.timeout = timeout ?? configuration.timeout
            configuration.secure = try self.tls?.securing()
            return MemcachedTier(try MemcachedClient(configuration))
        case .nats:
            var configuration = try self.nats()
            configuration.timeout = timeout ?? configuration.timeout
            configuration.createsBucket = mayCreate
            return try NATSCacheTier(configuration)
        case .hazelcast:
            var configuration = try HazelcastConfiguration(url: self.plain)
            configuration.timeout = timeout ?? configuration.timeout
            configuration.secure = try self.tls?.securing()
            return try HazelcastTier(configuration)
        }
    }

    /// Creates the bus; `nil` if the servers have none.
    func bus() throws -> (any CacheBus)? { self.kind == .nats ? try NATSAnnouncements(self.nats()) : nil }

    private func nats() throws -> NATSConfiguration {
        var configuration = try NATSConfiguration(url: self.plain)
        configuration.secure = try self.tls?.securing()
        return configuration
    }
}
